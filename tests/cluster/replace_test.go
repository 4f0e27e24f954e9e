package cluster

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

var (
	replaceFlag       = flag.Int("replace-mib", 0, "size of the partition in TestReplaceNode, in MiB; 0 skips it")
	replaceDirFlag    = flag.String("replace-dir", "", "data directory of TestReplaceNode, on the disk to measure (default: the temporary directory)")
	replaceMemoryFlag = flag.Int("replace-memory-mib", 1024, "memory budget of each node in TestReplaceNode, in MiB")
)

// TestReplaceNode measures the replacement of a dead node in a cluster of three that has one large partition, while
// clients write. It fails if the new replica does not catch up in time, an acknowledged write is missing, or the
// memory of a node exceeds its budget.
func TestReplaceNode(t *testing.T) {
	if *replaceFlag == 0 {
		t.Skip("-replace-mib sets the size of the partition")
	}
	p := launchWith(t, framework.ClusterConfig{Nodes: 3, Spare: 1, Dir: cmp.Or(*replaceDirFlag, os.TempDir()),
		Args: []string{"--partitions", "1", "--split-bytes", "0", "--memory-bytes-max", fmt.Sprint(*replaceMemoryFlag << 20)}})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err, p.Logs())
		}
	}
	began := time.Now()
	fill(t, p, *replaceFlag)
	t.Logf("clients wrote %d MiB in %v", *replaceFlag, time.Since(began).Round(time.Second))

	const dead, spare = 2, 3
	p.Kill(dead)
	must(p.Await(time.Minute, func() error { return accepted(p.Do(0, 10*time.Second, "SET", "counter", "0")) }))
	peaks := map[int]func() int{0: watchMemory(t, p.PID(0)), 1: watchMemory(t, p.PID(1))}
	load := startIncrements(t, p, 0, 1)
	defer load.stop()
	before := load.rate(func() { time.Sleep(10 * time.Second) })
	began = time.Now()
	meanwhile := load.rate(func() {
		must(p.Start(spare))
		peaks[spare] = watchMemory(t, p.PID(spare))
		must(p.Await(time.Minute, func() error { return accepted(p.Do(0, 10*time.Second, "NODE", "LEAVE", framework.Name(dead))) }))
		must(p.Wipe(dead))
		// The limit allows a quarter of the default copy rate.
		must(p.Await(2*time.Minute+time.Duration(*replaceFlag)*time.Second/8, p.Placed))
	})
	took := time.Since(began)
	load.stop()
	t.Logf("the replacement took %v: %.0f writes/s before, %.0f meanwhile (%.2f), %d failed",
		took.Round(time.Second), before, meanwhile, meanwhile/before, load.failed.Load())

	must(p.Await(time.Minute, func() error {
		return accepted(p.Do(0, 10*time.Second, "PARTITION", "LEADER", "1", framework.Name(spare)))
	}))
	r, err := p.Do(spare, time.Minute, "GET", "counter")
	must(accepted(r, err))
	if got, _ := strconv.ParseInt(r.Text, 10, 64); got < load.done.Load() || got > load.done.Load()+load.failed.Load() {
		t.Errorf("the counter is %q after %d increments and %d failures", r.Text, load.done.Load(), load.failed.Load())
	}
	for _, i := range []int{0, 1, spare} {
		peak := peaks[i]()
		t.Logf("%s used at most %d MiB of memory", framework.Name(i), peak)
		if peak == 0 || peak > *replaceMemoryFlag {
			t.Errorf("%s: the peak of %d MiB is missing or above the budget of %d MiB", framework.Name(i), peak, *replaceMemoryFlag)
		}
	}
}

// accepted returns the error of a call or of its reply.
func accepted(r *wire.Reply, err error) error {
	if err == nil && r.Err() != "" {
		return fmt.Errorf("the server replied %s", r.Err())
	}
	return err
}

// increments is a load of clients that increment the key "counter".
type increments struct {
	done, failed atomic.Int64
	stop         func()
}

// startIncrements starts 50 clients on the given nodes.
func startIncrements(t *testing.T, p *framework.Cluster, nodes ...int) *increments {
	var running sync.WaitGroup
	var stopped atomic.Bool
	load := &increments{stop: func() { stopped.Store(true); running.Wait() }}
	for i := range 50 {
		c, err := wire.Dial(p.Addr(nodes[i%len(nodes)], framework.ClientPort), time.Minute)
		if err != nil {
			load.stop()
			t.Fatal(err)
		}
		running.Go(func() {
			defer c.Close()
			for !stopped.Load() {
				r, err := c.Do("INCR", "counter")
				switch {
				case err != nil:
					t.Error(err)
					return
				case r.Err() != "":
					if load.failed.Add(1) == 1 {
						t.Log("the first failed write:", r.Err())
					}
				default:
					load.done.Add(1)
				}
			}
		})
	}
	return load
}

// rate returns the acknowledged increments per second during an action.
func (l *increments) rate(do func()) float64 {
	began, before := time.Now(), l.done.Load()
	do()
	return float64(l.done.Load()-before) / time.Since(began).Seconds()
}

var anonymousMemory = regexp.MustCompile(`RssAnon:\s+(\d+) kB`)

// watchMemory samples the resident anonymous memory of a process. That omits mapped files, which the kernel can
// reclaim. The result ends the sampling and returns the highest sample in MiB.
func watchMemory(t *testing.T, pid int) (peakMiB func() int) {
	var running sync.WaitGroup
	var stopped atomic.Bool
	peak := 0
	running.Go(func() {
		for ; !stopped.Load(); time.Sleep(100 * time.Millisecond) {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // The caller notices a peak of 0.
			if m := anonymousMemory.FindSubmatch(status); m != nil {
				kib, _ := strconv.Atoi(string(m[1]))
				peak = max(peak, kib>>10)
			}
		}
	})
	peakMiB = func() int {
		stopped.Store(true)
		running.Wait()
		return peak
	}
	t.Cleanup(func() { peakMiB() })
	return peakMiB
}
