package commands

import (
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands/command"
)

func TestCrowdIsDisconnectedGradually(t *testing.T) {
	const crowd = handshakesAtOnce + 10
	for limit, interval := range map[time.Duration]time.Duration{2 * time.Second: 3 * time.Millisecond, crowd * time.Millisecond: time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(command.Limits{})
			idle := r.blocking(0)
			idle.s.Conn.TLS = true
			idle.serve("LOCK a holder 60000")
			whole := r.blocking(-1)
			whole.s.Conn.TLS = true
			whole.serve("LOCK a unsliced 60000 WAIT 30000")
			defer whole.disconnect()
			var waiters []*blocking // The first has no TLS.
			for i := range 1 + crowd {
				if i <= 1+handshakesAtOnce && len(r.Crowd()) > 0 {
					t.Fatalf("%d waiters are a crowd", i)
				}
				b := r.blocking(int64(i + 1))
				b.s.Conn.TLS = i > 0
				b.serve("KWATCH OPEN")
				b.sent = ""
				b.serve("KWATCH READ 30000")
				defer b.disconnect()
				waiters = append(waiters, b)
			}
			r.Crowd().Disconnect(t.Context(), limit, func() bool { return false })
			go r.Crowd().Disconnect(t.Context(), limit, func() bool { return true })
			for step := 1; step <= crowd; step++ {
				synctest.Wait()
				for i, b := range waiters {
					ended := !b.s.block.active()
					if want := i > 0 && i <= step; ended != want {
						t.Fatalf("limit %v, step %d: waiter %d has ended: %v", limit, step, i, ended)
					}
					if ended && (!b.s.closing || b.sent != "") {
						t.Fatalf("waiter %d got %q, want a closed connection", i, b.sent)
					}
				}
				time.Sleep(interval)
			}
		})
	}
}
