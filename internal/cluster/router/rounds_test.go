package router

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/round"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// A request waits for the message in flight of another partition, unless it is a renewal or one of many.
func TestForwardedRequestsWaitForTheRound(t *testing.T) {
	release := &op.LockRelease{Name: []byte(highKey)}
	for name, c := range map[string]struct {
		op      op.Op
		batches int
		want    time.Duration
	}{
		"release":       {release, overlapBatches - 1, round.Patience},
		"many releases": {release, overlapBatches, 0},
		"renewal":       {&op.LockExtend{Name: []byte(highKey)}, 1, 0},
	} {
		runScripted(t, twoRanges, func(s *scripted) {
			put := func(id uint32, o op.Op) *forwarded {
				return s.queue(id, queueUrgentWrites).put(0, []op.Op{o}, time.Time{})
			}
			s.script(func(_ context.Context, m message) (rpc.Raw, error) { return allAre(m, done) })
			for _, id := range []uint32{1, 2, 1, 2} { // The first responses name the leader.
				<-put(id, release).Done()
			}
			s.script(func(_ context.Context, m message) (rpc.Raw, error) {
				if m.partition == 1 {
					time.Sleep(time.Second)
				}
				return allAre(m, done)
			})
			slow := put(1, release)
			synctest.Wait()
			began, first := time.Now(), put(2, c.op)
			for range c.batches - 1 {
				put(2, c.op)
			}
			if <-first.Done(); time.Since(began) != c.want {
				t.Errorf("%s: the request took %v, want %v", name, time.Since(began), c.want)
			}
			<-slow.Done()
		})
	}
}

func TestOnlyPartitionOfALeaderUsesNoRounds(t *testing.T) {
	var rounds forwardRounds
	rounds.last.Store(1)
	for i, step := range []struct {
		partition uint32
		at        time.Duration
		shared    bool
	}{{1, 0, false}, {2, 0, true}, {2, sharedTime - 1, true}, {2, sharedTime, false}} {
		if got := rounds.isShared(step.partition, step.at); got != step.shared {
			t.Errorf("step %d: shared is %t", i, got)
		}
	}
}
