package router

import (
	"context"
	"sync"
	"testing"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// The log would give a message the results of another one with the same request ID.
func TestWriteQueuesShareNoSlot(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		respond := make(chan struct{})
		s.script(func(_ context.Context, m message) (rpc.Raw, error) {
			<-respond
			return allAre(m, done)
		})
		var callers sync.WaitGroup
		until := time.Now().Add(10 * s.timeout)
		for range slotsMax {
			for _, kind := range []queueKind{queueWrites, queueUrgentWrites} {
				f := s.queue(1, kind).put(0, []op.Op{set(lowKey)}, until)
				callers.Go(func() { <-f.Done() })
			}
			time.Sleep(s.timeout/holdsPerTimeout + time.Millisecond)
		}
		slots := map[byte]bool{}
		for _, m := range s.received() {
			slots[m.id.Slot] = true
		}
		if sent := len(s.received()); sent != 2*slotsMax || len(slots) != sent {
			t.Errorf("%d messages in flight use %d slots, want %d of each", sent, len(slots), 2*slotsMax)
		}
		close(respond)
		callers.Wait()
	})
}
