package daemon

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
)

// writtenOps returns how many operations all leaders have proposed in the partitions' logs.
func (s *simulated) writtenOps() (sum uint64) {
	for _, n := range s.Nodes {
		if n == nil {
			continue
		}
		for _, r := range n.Router().State().Ranges {
			if replica := n.Replica(r.ID); replica != nil {
				written, _, _ := replica.Stats()
				sum += written
			}
		}
	}
	return sum
}

// wantOps sends commands, and checks the last reply and the number of operations in the logs.
func (s *simulated) wantOps(c *pipeClient, ops uint64, reply string, lines ...string) string {
	s.t.Helper()
	before := s.writtenOps()
	replies := c.try(lines...)
	got := plain(replies[len(replies)-1])
	time.Sleep(100 * time.Millisecond) // A commit across partitions would clean up.
	if written := s.writtenOps() - before; written != ops || !strings.HasPrefix(got, reply) {
		s.t.Errorf("node %d: %q returned %q after %d operations, want %q after %d", c.node, lines, got, written, reply, ops)
	}
	return got
}

// The tags a and b are in different partitions.
func TestPreconditionsOfAnotherPartitionCostNoOperation(t *testing.T) {
	simulate(t, configWith(t, "partitions", "2"), 3, func(s *simulated) {
		for node := range 3 {
			c, elsewhere := s.dial(node), s.dial((node+1)%3)
			lease := " LEASE " + plain(c.do("LEASE GRANT 600000 NEAR {b}"))
			holder := lease + " HOLDER 0"
			s.wantOps(c, 2, "", "KSET {a}k v"+lease) // The name is new to the lease.
			s.wantOps(c, 1, "", "KSET {a}k v"+lease)
			s.wantOps(c, 2, "", "LOCK {a}l me 0 WAIT 9000"+holder)
			s.wantOps(c, 1, "1", "UNLOCK {a}l me"+holder)
			s.wantOps(c, 1, "0", "UNLOCK {a}l me"+holder)
			s.wantOps(c, 1, "", "LOCK {a}l me 0 WAIT 9000"+holder)

			// A waiter's grant is one operation, and proves its hold.
			waiter := s.queue(node, "LOCK {a}l next 0 WAIT 9000"+holder)
			s.wantOps(c, 2, "1", "UNLOCK {a}l me"+holder)
			token := plain(<-waiter)
			s.wantOps(c, 1, "", "KSET {b}k v IFHELD {a}l "+token)
			s.wantOps(c, 1, "1", "KDEL {b}k IFHELD {a}l "+token)
			s.wantOps(c, 1, "OK", "WATCH {b}k", "MULTI", "LOCKASSERT {a}l "+token, "SET {b}k v", "EXEC")
			s.wantOps(elsewhere, 2, "", "KSET {b}k v IFHELD {a}l "+token)
			s.wantOps(elsewhere, 1, "", "KSET {b}k v IFHELD {a}l "+token)

			elsewhere.want(2, "LEASE REVOKE"+strings.TrimPrefix(lease, " LEASE"))
			time.Sleep(time.Second)
			s.wantOps(c, 2, "nil", "KSET {b}k late IFHELD {a}l "+token)
			wantError(s, c, "has ended", "KSET {a}k late"+lease)
			c.want("v nil", "MGET {b}k {a}k")
		}
	})
}

// A release as holder is one operation while its lock and its lease share a partition.
func TestSplitFailsNoWriteOnALease(t *testing.T) {
	simulate(t, configWith(t, "partitions", "1"), 3, func(s *simulated) {
		var clients sync.WaitGroup
		var stop atomic.Bool
		s.Net.SetFaults(simnet.Faults{DelayMax: time.Millisecond})
		for i := range 24 {
			c, lock := s.dial(i%3), fmt.Sprint("lock", i)
			holder := " LEASE " + plain(c.do("LEASE GRANT 600000")) + " HOLDER 0"
			clients.Go(func() {
				for !stop.Load() {
					replies := c.try("LOCK "+lock+" me 0"+holder, "UNLOCK "+lock+" me"+holder, "UNLOCK "+lock+" me"+holder, "LOCKINFO "+lock)
					if got := plain(replies[1]) + " " + plain(replies[2]) + " " + plain(replies[3]); replies[0].Err() != "" || got != "1 0 nil" {
						t.Errorf("%s: the replies are %s %s", lock, plain(replies[0]), got)
						return
					}
				}
			})
		}
		for id, slot := uint32(1), uint16(op.Slots/4); slot < op.Slots; slot += op.Slots / 4 {
			id = s.Split(0, id, &op.Position{Slot: slot})
		}
		stop.Store(true)
		clients.Wait()
	})
}
