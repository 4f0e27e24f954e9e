package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// digestPrefix begins the line that the runtime prints at the end of each bubble, with a hash of its schedule.
const digestPrefix = "schedule:"

var (
	digests = regexp.MustCompile(digestPrefix + ` 0x\w+\n`)
	// progress matches the lines that -test.v adds. The flag is always set, because a panic discards buffered messages.
	progress = regexp.MustCompile(`(?m)^ *(=== [A-Z]+|--- PASS|--- SKIP|` + digestPrefix + `).*\n`)
)

// test is a top-level test function. Each of its runs is a process, so that no run depends on another test.
type test struct {
	dir, binary, name string

	started, passed uint64 // runs
	spent           time.Duration
	realTime        bool // it has passed without a bubble, so further seeds would add nothing
	failed          bool
}

// sweep runs tests with a range of seeds. It stops a test at its first failure.
type sweep struct {
	options
	mu    sync.Mutex // guards the fields of the tests, and the output
	tests []*test
}

func (s *sweep) runAll(ctx context.Context) {
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for ctx.Err() == nil && s.runNext(ctx) {
			}
		})
	}
	workers.Wait()
}

// runNext runs the next seed of the test that has had the least time. It returns false if no test has a seed left.
func (s *sweep) runNext(ctx context.Context) bool {
	const whileRunning = time.Hour // makes the other workers prefer other tests
	s.mu.Lock()
	defer s.mu.Unlock()
	open := slices.DeleteFunc(slices.Clone(s.tests), func(t *test) bool { return t.failed || t.realTime || t.started == s.count })
	if len(open) == 0 {
		return false
	}
	t := slices.MinFunc(open, func(a, b *test) int { return cmp.Compare(a.spent, b.spent) })
	seed, began := s.first+t.started, time.Now()
	t.started++
	t.spent += whileRunning
	s.mu.Unlock()
	out, err := s.runSeed(ctx, t, seed)
	schedule := digests.FindAllString(out, -1)
	if err == nil && s.twice {
		if out, err = s.runSeed(ctx, t, seed); err == nil && !slices.Equal(schedule, digests.FindAllString(out, -1)) {
			err = errors.New("two runs had different schedules")
		}
	}
	s.mu.Lock()
	t.spent += time.Since(began) - whileRunning
	if s.verbose {
		fmt.Print(out)
		out = ""
	}
	switch {
	case ctx.Err() != nil:
	case err != nil:
		t.failed = true
		fmt.Printf("%sFAIL %s: %v; to repeat:\n    %s\n", progress.ReplaceAllString(out, ""), t.name, err, s.command(t, seed))
	case len(schedule) == 0:
		t.realTime = true
	default:
		t.passed++
	}
	return true
}

func (s *sweep) runSeed(ctx context.Context, t *test, seed uint64) (string, error) {
	flags := []string{"-test.run=" + s.pattern(t), fmt.Sprint("-test.short=", s.short), fmt.Sprint("-test.timeout=", s.timeout), "-test.v"}
	cmd := exec.CommandContext(ctx, t.binary, append(flags, s.testFlags...)...)
	cmd.Dir, cmd.WaitDelay = t.dir, time.Second
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", fmt.Sprint("REPLAY_SEED=", seed))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// pattern selects a test, and those of its subtests that -run selects.
func (s *sweep) pattern(t *test) string {
	if _, subtests, ok := strings.Cut(s.run, "/"); ok {
		return "^" + t.name + "$/" + subtests
	}
	return "^" + t.name + "$"
}

// command returns the command that repeats one run.
func (s *sweep) command(t *test, seed uint64) string {
	command := "go run ./tests/replay"
	if s.short {
		command += " -short"
	}
	if s.twice {
		command += " -twice"
	}
	command += fmt.Sprintf(" -seed %d -run '%s' %s", seed, s.pattern(t), relative(t.dir))
	if len(s.testFlags) > 0 {
		command += " -args '" + strings.Join(s.testFlags, "' '") + "'"
	}
	return command
}

// report prints how many runs have passed, and the packages whose tests had no time for all seeds.
func (s *sweep) report() error {
	var runs, failed uint64
	unfinished := map[string][]uint64{} // by package, the passed seeds of each such test
	for _, t := range s.tests {
		runs += t.passed
		if t.failed {
			failed++
		} else if !t.realTime && t.passed < s.count {
			unfinished[t.dir] = append(unfinished[t.dir], t.passed)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(unfinished)) {
		seeds := unfinished[dir]
		fmt.Printf("%s: %d tests had time for only %d to %d seeds\n", relative(dir), len(seeds), slices.Min(seeds), slices.Max(seeds))
	}
	fmt.Printf("%d passed, %d failed\n", runs, failed)
	if failed > 0 {
		return fmt.Errorf("%d of the tests have failed", failed)
	}
	if runs == 0 && s.run != "" {
		return fmt.Errorf("no test that matches %q has run in virtual time; check -run, -short and the packages", s.run)
	}
	return nil
}
