package daemon

import (
	"context"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// requestStop starts the wait of node i, which is limited to a minute.
func (s *simulated) requestStop(i int) <-chan error {
	ended, server := make(chan error, 1), s.servers[i]
	go func() {
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
		defer cancel()
		ended <- server.AwaitSafeStop(ctx)
	}()
	return ended
}

func TestNodesThatStopTogetherTakeTurns(t *testing.T) {
	longtest.SkipInInnerLoop(t)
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
	longtest.SkipInInnerLoop(t)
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
