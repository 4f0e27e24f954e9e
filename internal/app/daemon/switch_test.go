package daemon

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
)

// Redisson and load balancers act after a second or more, and then drop the replies of running commands.
func TestStoppingMasterClosesBeforeClientsAbandonIt(t *testing.T) {
	simulate(t, sentinelConfig(), 3, func(s *simulated) {
		time.Sleep(2 * time.Second)
		s.askSentinel(2, askMaster)
		s.keep(0, "PING")
		began := time.Now()
		s.servers[0].stopClients()
		if took := time.Since(began); took < 250*time.Millisecond || took > 500*time.Millisecond {
			s.t.Errorf("the master served for %v, want 250 to 500 ms", took)
		}
		s.servers[0].stopClients = func() {}
	})
}

// The master leads everything when it fails. A client that asks again at once can write within writeMax, and one that
// waits for the end of its connection gets that within closeMax.
func TestRecoveryTimeOfSentinelClients(t *testing.T) {
	const writeMax, closeMax = 5 * time.Second, 6 * time.Second
	simulate(t, sentinelConfig(), 3, func(s *simulated) {
		s.leadAll(0)
		time.Sleep(3 * time.Second)
		s.wantMaster(0, 0, 1, 2)
		busy, former := s.keep(0, "SET k 1"), s.askSentinel(1, askMaster)
		s.Net.Isolate(clustertest.Address(0))
		began := time.Now()
		fmt.Fprint(busy, "GET k\r\n")
		for time.Since(began) <= writeMax && (s.askSentinel(1, askMaster) == former || s.askSentinel(2, askMaster) == former) {
			time.Sleep(50 * time.Millisecond)
		}
		s.keep(s.master(1, 2), "ROLE").want(2, "INCR k")
		if took := time.Since(began); took > writeMax {
			s.t.Errorf("the new master completed a write after %v, want at most %v", took, writeMax)
		}
		time.Sleep(closeMax - time.Since(began))
		busy.wantNext("CLUSTERDOWN", "EOF")
		s.Net.Heal()
	})
}

func TestFullNodeForwardsWrites(t *testing.T) {
	longtest.SkipIfQuick(t)
	simulate(t, sentinelConfig(), 0, func(s *simulated) {
		var free [3]atomic.Uint64
		s.tune = func(i int, c *node.Config) {
			free[i].Store(1 << 40)
			c.DiskFree = func() (uint64, error) { return free[i].Load(), nil }
		}
		for i := range 3 {
			s.start(i)
			s.WaitReady(i)
		}
		s.WaitPlaced()
		c := s.keep(0, "PARTITION SPLIT 1 AT 8192")
		free[0].Store(100 << 20)
		time.Sleep(10 * time.Second)
		for range 12 { // The node's own replicas refuse most of this.
			c.do("MSET a " + strings.Repeat("x", 200<<10) + " b " + strings.Repeat("x", 200<<10))
		}
		lease := plain(c.do("LEASE GRANT 60000"))
		c.do("FLUSHALL", "LOCK job me 60000 WAIT 1000", "LOCK leased me 0 LEASE "+lease, "SEQNEXT ids", "RPUSH list x", "BLPOP list 1")
		c.want("1 1", "MULTI", "INCR a", "INCR b", "EXEC")
		c.want(3, "BEGIN PESSIMISTIC", "INCR a", "COMMIT", "EVAL return(redis.call([[INCR]],KEYS[1])) 1 a")

		free[1].Store(250 << 20) // The only node with room is no majority.
		time.Sleep(10 * time.Second)
		c.wantError("TRYAGAIN the disk is nearly full", "INCR a")
		c.want(1, "UNLOCK job me")
		free[0].Store(1 << 40)
		time.Sleep(10 * time.Second)
		s.keep(1, "PING").want(4, "INCR a")
	})
}
