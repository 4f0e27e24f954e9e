package daemon

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/node"
)

// requestStop starts the wait of node i, which is limited to a minute.
func (s *simulated) requestStop(i int) <-chan error {
	ended, server := make(chan error, 1), s.servers[i]
	go func() {
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
		defer cancel()
		ended <- server.AwaitSafeStop(ctx, func(error) {})
	}()
	return ended
}

func TestNodesThatStopTogetherTakeTurns(t *testing.T) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t, "ready-after-catch-up", "true"), 3, func(s *simulated) {
		waits := []<-chan error{s.requestStop(0), s.requestStop(1)}
		time.Sleep(15 * time.Second)
		if n := len(waits[0]) + len(waits[1]); n != 1 {
			t.Fatalf("%d of two nodes may stop", n)
		}
		first := len(waits[1])
		s.stop(first)
		time.Sleep(15 * time.Second)
		if len(waits[1-first]) > 0 {
			t.Fatal("the second node may stop while the first is down")
		}
		s.expect(2, "OK", "SET k v")
		want := fmt.Sprintf("n%d waits to stop: ", 1-first)
		if r := s.servers[2].health.Report(s.t.Context(), false); !strings.Contains(strings.Join(r.Operations, "\n"), want) {
			t.Errorf("the operations are %q", r.Operations)
		}
		s.start(first)
		for _, wait := range waits {
			if err := <-wait; err != nil {
				t.Error(err)
			}
		}
		time.Sleep(5 * time.Second)
		if err := s.servers[first].Ready(); err != nil || !s.servers[first].replicasCaughtUp.Load() {
			t.Errorf("the restarted node is not ready, or has not checked its replicas: %v", err)
		}
	})
}

func TestStopWaitsOnlyWhileThatHelps(t *testing.T) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t), 3, func(s *simulated) {
		s.stop(0)
		if err := <-s.requestStop(1); err == nil {
			t.Error("a node that the cluster needs stopped before its limit")
		}
		if err := <-s.requestStop(2); err != nil {
			t.Errorf("the last node waited although all others were down or stopping: %v", err)
		}
	})
}

func TestNodeWithEmptyDiskIsReadyAfterItsCopies(t *testing.T) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t, "ready-after-catch-up", "true", "copy-bytes-per-second", "1MiB"), 3, func(s *simulated) {
		for i := range 16 {
			s.expect(0, "", fmt.Sprintf("SETRANGE k%d %d x", i, 256<<10))
		}
		s.expect(0, "", "PARTITION SPLIT 1 AT 1") // The upper half has a new log, so its replicas need a copy.
		s.WaitPlaced()
		dir := s.servers[2].cfg.DataDir
		s.stop(2)
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		s.tune = func(_ int, c *node.Config) { c.RandomID = randomID }
		s.start(2)
		shown := false
		s.Wait(func() error {
			shown = shown || strings.HasPrefix(s.servers[0].health.Cached().Reason, "the disk of n2 was replaced")
			return s.servers[2].Ready()
		})
		if r := s.servers[2].health.Cached(); r.FaultTolerance != 1 || !shown {
			t.Errorf("the node is ready with a fault tolerance of %d (%s); the replacement was shown: %v", r.FaultTolerance, r.Reason, shown)
		}
	})
}
