package e2e

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/inject"
)

var diskErrorsFlag = flag.Int("disk-errors", 0, "number of random system calls that TestDiskError fails, in addition to its fixed ones")

// callSite identifies a system call in a run of the scenario.
type callSite struct {
	stage string
	call  string
	file  string // relative to the scenario's directory
	skip  int    // number of earlier such calls in the stage
}

// diskFault is one failed system call.
type diskFault struct {
	callSite
	errno syscall.Errno
	// killAfter, if positive, kills the server at that later call.
	killAfter int
}

func (f diskFault) String() string {
	return fmt.Sprintf("%s,%s,%s,skip=%d,errno=%d,kill=%d", f.stage, f.call, strings.ReplaceAll(f.file, "/", "_"), f.skip, f.errno, f.killAfter)
}

// fixedFaults has the faults of every run.
var fixedFaults = []diskFault{
	{callSite{"compaction", "open", "data/store/000006.sst", 0}, syscall.EMFILE, 0},
	{callSite{"compaction", "ftruncate", "data/store/000006.sst", 0}, syscall.EIO, 0},
	{callSite{"compaction", "mmap", "data/store/000006.sst", 0}, syscall.ENOMEM, 0},
	{callSite{"compaction", "msync", "data/store/000006.sst", 0}, syscall.EIO, 3},
	{callSite{"compaction", "fsync", "data/store/MANIFEST", 0}, syscall.EIO, 0},
	{callSite{"start", "read", "data/store/MANIFEST", 2}, syscall.EIO, 0},
	{callSite{"replay", "fsync", "data/store/MANIFEST", 0}, syscall.EIO, 0},
	{callSite{"write", "fdatasync", "data/log/0000000000000001.wal", 0}, syscall.EIO, 0},
	{callSite{"backup", "write", "backups/N (deleted)", 1}, syscall.ENOSPC, 0},
	{callSite{"restore", "stat", "backups/N-N.kahuna", 0}, syscall.EIO, 0},
}

// TestDiskError fails one system call of the store, the Raft log, a backup or a restore. The process
// must either retry or exit with an error. No acknowledged write may be lost, and a backup or restore
// that reports success must be complete.
func TestDiskError(t *testing.T) {
	longtest.SkipIfQuick(t)
	r, _ := newRand(t)
	template := newDiskTemplate(t)
	for _, f := range fixedFaults {
		t.Run(f.String(), func(t *testing.T) {
			if i := runDiskScenario(t, template, f); !i.injected() {
				t.Errorf("vacuous: the call was not made; the calls were %v", i.sites())
			}
		})
	}
	if *diskErrorsFlag > 0 {
		sweepDiskErrors(t, r, template)
	}
}

// sweepDiskErrors records the calls of a run without a fault, and fails each in a run of its own.
func sweepDiskErrors(t *testing.T, r *rand.Rand, template diskState) {
	sites := runDiskScenario(t, template, diskFault{}).sites()
	chosen := chooseSites(r, sites, *diskErrorsFlag)
	var injected atomic.Int64
	t.Run("sweep", func(t *testing.T) {
		for _, site := range chosen {
			errnos := errnosOf(site.call)
			f := diskFault{callSite: site, errno: errnos[r.IntN(len(errnos))], killAfter: max(0, r.IntN(40)-30)}
			t.Run(f.String(), func(t *testing.T) {
				t.Parallel()
				if runDiskScenario(t, template, f).injected() { // Some calls depend on timing.
					injected.Add(1)
				}
			})
		}
	})
	t.Logf("chose %d of %d calls and injected %d errors", len(chosen), len(sites), injected.Load())
	if int(injected.Load()) < len(chosen)/2 {
		t.Error("vacuous: most calls were not made")
	}
}

// chooseSites returns up to n random sites. It takes each kind of call on each kind of file before it
// takes one twice.
func chooseSites(r *rand.Rand, sites []callSite, n int) []callSite {
	r.Shuffle(len(sites), func(i, j int) { sites[i], sites[j] = sites[j], sites[i] })
	digits := regexp.MustCompile(`\d+`)
	counts, rank := map[string]int{}, map[callSite]int{}
	for _, site := range sites {
		kind := site.call + " " + digits.ReplaceAllString(site.file, "")
		rank[site] = counts[kind]
		counts[kind]++
	}
	slices.SortStableFunc(sites, func(a, b callSite) int { return rank[a] - rank[b] })
	return sites[:min(len(sites), n)]
}

// errnosOf returns errors that a system call can return on a failing or exhausted system.
func errnosOf(call string) []syscall.Errno {
	switch call {
	case "open":
		return []syscall.Errno{syscall.EIO, syscall.EMFILE, syscall.ENOSPC}
	case "mmap", "mremap", "munmap":
		return []syscall.Errno{syscall.ENOMEM}
	case "write", "pwrite", "fsync", "fdatasync", "msync", "fallocate", "rename", "link", "mkdir":
		return []syscall.Errno{syscall.EIO, syscall.ENOSPC}
	}
	return []syscall.Errno{syscall.EIO}
}

// tableStages are the stages that begin when the server creates a table. The template has four.
var tableStages = map[string]string{
	"data/store/000005.sst": "replay",
	"data/store/000006.sst": "compaction",
	"data/store/000007.sst": "flush",
}

// variableNames matches the parts of file names that differ between runs.
var variableNames = regexp.MustCompile(`\d{8}T\d{6}Z-\w+-\d+|since-\d+|-\d{6,}|[A-Z2-7]{26}|#\d+`)

// skipMax bounds the calls of one kind that count as different sites.
const skipMax = 2

// faultInjector injects one fault into the processes of a scenario, and records their calls.
type faultInjector struct {
	dir   string
	fault diskFault

	mu sync.Mutex
	// server is the process that spawn has started.
	server *framework.Server
	stage  string
	tables []string         // the keys of tableStages that were opened
	counts map[callSite]int // by site without skip
	seen   []callSite
	// sinceFault counts the calls from the failed one on.
	sinceFault int
}

// command returns the command that runs the program under the injector.
func (i *faultInjector) command(t *testing.T) inject.Command {
	t.Helper()
	cmd, err := inject.Prepare(program, i.decide)
	if errors.Is(err, inject.ErrUnsupported) {
		skipOrFail(t, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

// spawn starts a server under the injector.
func (i *faultInjector) spawn(t *testing.T, o framework.ServerConfig) *framework.Server {
	wrapper := i.command(t)
	o.Binary, o.Env = wrapper.Binary, wrapper.Env
	i.mu.Lock()
	defer i.mu.Unlock()
	s, err := framework.Spawn(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	i.server = s
	return s
}

// run runs a subcommand under the injector.
func (i *faultInjector) run(t *testing.T, args ...string) (output []byte, err error) {
	wrapper := i.command(t)
	cmd := exec.Command(wrapper.Binary, args...)
	cmd.Env = append(os.Environ(), wrapper.Env...)
	return cmd.CombinedOutput()
}

func (i *faultInjector) decide(c inject.Call) syscall.Errno {
	file, err := filepath.Rel(i.dir, c.Path)
	if err != nil || !filepath.IsLocal(file) {
		return 0
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.sinceFault > 0 {
		if i.sinceFault == i.fault.killAfter {
			_ = i.server.Signal(syscall.SIGKILL) // fails if it has exited
		}
		i.sinceFault++
		return 0
	}
	// The store opens a table again to verify it, possibly after the next stage has begun.
	if stage, ok := tableStages[file]; ok && c.Name == "open" && !slices.Contains(i.tables, file) {
		i.tables = append(i.tables, file)
		i.stage = stage
	}
	kind := callSite{stage: i.stage, call: c.Name, file: variableNames.ReplaceAllString(file, "N")}
	site := kind
	site.skip = i.counts[kind]
	i.counts[kind]++
	if site.skip <= skipMax {
		i.seen = append(i.seen, site)
	}
	if site != i.fault.callSite {
		return 0
	}
	i.sinceFault = 1
	return i.fault.errno
}

func (i *faultInjector) setStage(stage string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.stage = stage
}

func (i *faultInjector) injected() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.sinceFault > 0
}

// sites returns the calls before the fault.
func (i *faultInjector) sites() []callSite {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Clone(i.seen)
}
