package daemon

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/sentinel"
)

func TestStoppingMasterWaitsForSentinelClients(t *testing.T) {
	poller := func(s *simulated) *pipeClient {
		s.askSentinel(2, askMaster)
		return s.keep(0, "PING")
	}
	for name, c := range map[string]struct {
		connect func(s *simulated)
		timeout time.Duration
		want    time.Duration
	}{
		"plain clients":       {connect: func(s *simulated) { s.keep(0, "PING") }},
		"only a question":     {connect: func(s *simulated) { s.askSentinel(0, askMaster) }},
		"an earlier question": {connect: func(s *simulated) { poller(s); time.Sleep(sentinel.SwitchTime) }},
		"a client that stays": {connect: func(s *simulated) { poller(s) }, want: sentinel.SwitchTime},
		"a short timeout":     {connect: func(s *simulated) { poller(s) }, timeout: 2 * time.Second, want: time.Second},
		"a subscriber": {want: sentinel.SwitchTime, connect: func(s *simulated) {
			s.keep(0, "PING")
			s.dialSentinel(0).do("PING")
		}},
		"a client that switches": {want: 1500 * time.Millisecond, connect: func(s *simulated) {
			client := poller(s)
			time.AfterFunc(1500*time.Millisecond, func() {
				client.want(1, "INCR n")
				client.Close()
			})
		}},
		"a drain just before": {want: sentinel.SwitchTime - time.Second, connect: func(s *simulated) {
			s.keep(1, "NODE DRAIN n0").Close()
			time.Sleep(time.Second)
			poller(s)
		}},
		"all nodes stop": {want: time.Second, connect: func(s *simulated) {
			poller(s)
			for _, other := range s.servers[1:3] {
				time.AfterFunc(time.Second, func() { other.HandOverMaster(s.t.Context()) })
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := sentinelConfig()
			if c.timeout > 0 {
				cfg.ShutdownTimeout = c.timeout
			}
			simulate(t, cfg, 3, func(s *simulated) {
				time.Sleep(2 * time.Second)
				c.connect(s)
				began := time.Now()
				s.servers[0].stopClients()
				if took := time.Since(began); took < c.want-100*time.Millisecond || took > c.want+500*time.Millisecond {
					s.t.Errorf("the master served for %v, want about %v", took, c.want)
				}
				s.servers[0].stopClients = func() {}
			})
		})
	}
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
