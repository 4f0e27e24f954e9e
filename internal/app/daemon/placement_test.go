package daemon

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/node"
)

func TestExplicitLimitOnTheLoad(t *testing.T) {
	if splitLimits(configWith(t)).LoadAlone || !splitLimits(configWith(t, "split-ops-per-second", "50000")).LoadAlone {
		t.Error("LoadAlone does not follow from whether split-ops-per-second is set")
	}
}

func TestRunQueueTime(t *testing.T) {
	tasks := fstest.MapFS{"7/schedstat": {Data: []byte("900 30 2\n")}, "8/schedstat": {Data: []byte("500 12 1\n")}, "9/stat": {}}
	if got := runQueueTime(tasks); got != 42 {
		t.Errorf("got %v, want 42ns", got)
	}
}

// A leader that is short of CPU keeps its partition whole while no client routes by key, and the status says so. It
// also keeps it whole under each kind of write that would cross a border. It splits the partition under reads, and
// plans a merge when transactions cross the new border.
func TestBordersFollowTheWorkload(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	simulate(t, configWith(t, "merge-after-ms", "30000"), 1, func(s *simulated) {
		var log logtest.Buffer
		began := time.Now()
		s.tune = func(i int, c *node.Config) {
			c.Logger, c.Limits.SplitLoad, c.Limits.SplitAfter, c.KeepLeaders = zerolog.New(&log), 100, 40*time.Second, true
			c.CPU = func() (_, _ time.Duration, _ int) { return time.Since(began), 0, 1 + 9*i } // Only node 0 is busy.
		}
		s.stop(0)
		for i := range 3 {
			s.start(i)
			s.WaitReady(i)
		}
		s.WaitPlaced()
		c := s.dial(1)
		defer c.Close()
		routing := "PING"
		// run sends reads and writes for up to a duration, and reports whether the log has a text by then.
		run := func(d time.Duration, text string, writes ...string) bool {
			for end := time.Now().Add(d); time.Now().Before(end) && !strings.Contains(log.String(), text); time.Sleep(time.Second / 20) {
				reads := []string{routing}
				for range 16 {
					reads = append(reads, fmt.Sprint("GET k", rand.N(1000)))
				}
				c.do(reads...)
				c.do(writes...)
			}
			return strings.Contains(log.String(), text)
		}
		// The slots of ru and wu are 9 and 16380, so every border that divides the load lies between them.
		var pipeline []string
		mset, script := "MSET", `EVAL "for i = 1, 8 do redis.call('set', '{ru}' .. i, 1) redis.call('set', '{wu}' .. i, 1) end" 1 ru`
		for i := range 16 {
			pair := fmt.Sprintf(" {%cu}%d v", "rw"[i%2], i)
			pipeline = append(pipeline, "SET"+pair)
			mset += pair
		}
		if !run(5*time.Minute, "no client routes by key", "GET a") {
			t.Fatal("the log does not say why the partition is left whole:", log.String())
		}
		report := s.servers[1].health.Report(context.Background(), false)
		if warnings := strings.Join(report.Warnings, "\n"); len(report.Bottlenecks) != 1 ||
			!strings.Contains(warnings, "is short of CPU; its partition 1 is not split: every node holds it and no client routes by key") {
			t.Errorf("the status has the bottlenecks %v and the warnings %q", report.Bottlenecks, warnings)
		}
		if !run(5*time.Minute, "would cross every border", pipeline...) {
			t.Fatal("the log does not name the crossing writes, which routing would not help:", log.String())
		}
		routing = "CLUSTER SLOTS"
		for _, writes := range [][]string{pipeline, {mset}, {script}} {
			if run(75*time.Second, "split partition", writes...) { // That outlasts the samples of the previous writes.
				t.Fatalf("the partition was split under %.20s", writes[0])
			}
		}
		if n := strings.Count(log.String(), "would cross every border"); n != 1 {
			t.Errorf("the log gives the reason %d times", n)
		}
		if !run(5*time.Minute, "few transactions cross the border", "GET a") {
			t.Fatal("the partition was not split under reads")
		}
		if !run(5*time.Minute, "many transactions cross their border", mset) {
			t.Fatal("no merge was planned:", log.String())
		}
	})
}
