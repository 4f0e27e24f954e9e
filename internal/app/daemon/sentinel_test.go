package daemon

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
)

const askMaster = "SENTINEL GET-MASTER-ADDR-BY-NAME kahuna"

func sentinelConfig() *config.Config {
	cfg := config.Default()
	cfg.SentinelListen = "127.0.0.1:0"
	return cfg
}

func (s *simulated) dialSentinel(i int) *pipeClient {
	return s.dialPort(i, s.servers[i].sentinelPort.Load())
}

func (s *simulated) askSentinel(i int, line string) string {
	c := s.dialSentinel(i)
	defer c.Close()
	return plain(c.try(line)[0])
}

// master returns the node that the Sentinel ports of all the given nodes name.
func (s *simulated) master(nodes ...int) int {
	s.t.Helper()
	port := 0
	for _, i := range nodes {
		reply, earlier := s.askSentinel(i, askMaster), port
		if _, err := fmt.Sscanf(reply, "127.0.0.1 %d", &port); err != nil || earlier != 0 && port != earlier {
			s.t.Fatalf("node %d replied %q, after port %d from another node", i, reply, earlier)
		}
	}
	return (port - 7000) / 10
}

func (s *simulated) wantMaster(want int, nodes ...int) {
	s.t.Helper()
	if got := s.master(nodes...); got != want {
		s.t.Errorf("the master is node %d, want node %d", got, want)
	}
}

// leadAll moves both leaderships of a new cluster to node i.
func (s *simulated) leadAll(i int) {
	name := fmt.Sprint("n", i)
	s.keep(i, "PARTITION LEADER 1 "+name, "PARTITION LEADER 0 "+name).Close()
}

func TestSentinelCommands(t *testing.T) {
	cfg := sentinelConfig()
	cfg.RequirePass, cfg.AdvertiseHost, cfg.AdvertisePort, cfg.AdvertiseSentinelPort = "secret", "db.test", 1, 2
	simulate(t, cfg, 2, func(s *simulated) {
		time.Sleep(time.Second)
		for proto, kind := range map[string]byte{"2": '*', "3": '%'} {
			c := s.dialSentinel(0)
			defer c.Close()
			var lines, wants []string
			for _, step := range [][2]string{
				{"HELLO " + proto + " AUTH any thing", "mode sentinel"},
				{"AUTH wrong", "OK"},
				{"CLIENT SETNAME app", "OK"},
				{"CLIENT TRACKING ON OPTIN", "OK"},
				{"CLIENT NO-EVICT ON", "OK"},
				{"CLIENT NO-TOUCH ON", "OK"},
				{"CLIENT INFO", "name=app"},
				{"ACL WHOAMI", "default"},
				{"ACL SETUSER intruder on", "ERR unknown subcommand"},
				{askMaster, "db.test 1"},
				{"SENTINEL MASTERS", "flags master role-reported master num-slaves 0 num-other-sentinels 1"},
				{"SENTINEL SENTINELS kahuna", "ip db.test port 2 runid " + s.Nodes[1].Identity().Node() + " flags sentinel"},
				{"INFO", "address=db.test:1,slaves=0,sentinels=2"},
				{"ROLE", "sentinel kahuna"},
				{"COMMAND DOCS", "sentinel|masters"},
				{"SENTINEL GET-MASTER-ADDR-BY-NAME other", "nil"},
				{"SENTINEL REPLICAS other", "ERR No such master"},
				{"SENTINEL MASTER", "ERR wrong number"},
				{"SENTINEL FAILOVER kahuna", "ERR unknown subcommand"},
				{"CLIENT KILL TYPE normal", "ERR unknown subcommand"},
				{"GET k", "this is a Sentinel port"},
				{"PUBLISH +switch-master forged", "this is a Sentinel port"},
				{"ECHO " + strings.Repeat("x", 20<<10), "too large"},
				{"SUBSCRIBE " + strings.Repeat("x", 1000), "too large"},
			} {
				lines, wants = append(lines, step[0]), append(wants, step[1])
			}
			for i, reply := range c.try(lines...) {
				if !strings.Contains(plain(reply), wants[i]) {
					s.t.Errorf("RESP%s: %.50s returned %q, want %q", proto, lines[i], plain(reply), wants[i])
				}
			}
			if got := c.do("SENTINEL MASTER kahuna").Kind; got != kind {
				s.t.Errorf("RESP%s: the master has the type %c, want %c", proto, got, kind)
			}
			c.do("PSUBSCRIBE *")
		}
		app := s.keep(0, "AUTH secret")
		defer app.Close()
		app.want(0, "PUBLISH +switch-master forged")
	})
}

func TestSentinelMasterIsReplaced(t *testing.T) {
	var full atomic.Bool
	for name, c := range map[string]struct {
		fault  func(s *simulated)
		within time.Duration
	}{
		"stopped":   {func(s *simulated) { s.stop(0) }, 0},
		"drained":   {func(s *simulated) { s.keep(1, "NODE DRAIN n0").Close() }, time.Second},
		"full disk": {func(*simulated) { full.Store(true) }, 5 * time.Second},
		"isolated":  {func(s *simulated) { s.Net.Isolate(clustertest.Address(0)) }, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			full.Store(false)
			simulate(t, sentinelConfig(), 0, func(s *simulated) {
				s.tune = func(i int, c *node.Config) {
					c.DiskFree = func() (uint64, error) {
						if i == 0 && full.Load() {
							return 200 << 20, nil
						}
						return 1 << 40, nil
					}
				}
				for i := range 3 {
					s.start(i)
					s.WaitReady(i)
					s.wantMaster(0, i)
				}
				s.WaitPlaced()
				events := s.dialSentinel(2)
				defer events.Close()
				events.do("PSUBSCRIBE *")
				s.leadAll(1)
				time.Sleep(3 * time.Second)
				s.wantMaster(0, 0, 1, 2)

				c.fault(s)
				time.Sleep(c.within)
				next := s.master(1, 2)
				events.wantNext("pmessage * +sdown master kahuna 127.0.0.1 7000",
					fmt.Sprint("pmessage * +switch-master kahuna 127.0.0.1 7000 127.0.0.1 ", 7000+10*next))
				if got := s.servers[2].health.Cached().SentinelMaster; got != fmt.Sprint("n", next) {
					s.t.Errorf("the status names %q, want node %d", got, next)
				}
				s.Net.Heal()
			})
		})
	}
}

func TestSentinelMasterSurvivesALostCall(t *testing.T) {
	simulate(t, sentinelConfig(), 3, func(s *simulated) {
		s.leadAll(1)
		s.Net.Isolate(clustertest.Address(0))
		time.Sleep(900 * time.Millisecond)
		s.Net.Heal()
		time.Sleep(5 * time.Second)
		s.wantMaster(0, 0, 1, 2)
	})
}

func TestReturningNodeNamesNoFormerMaster(t *testing.T) {
	simulate(t, sentinelConfig(), 3, func(s *simulated) {
		events := s.dialSentinel(0)
		defer events.Close()
		events.do("SUBSCRIBE +switch-master")
		s.Net.Isolate(clustertest.Address(0))
		time.Sleep(8 * time.Second)
		events.wantNext("EOF")
		s.stop(0)
		s.start(0)
		time.Sleep(catchUpWaitMax)
		if r := s.servers[0].sentinel.Await(s.t.Context()); r != nil {
			s.t.Errorf("a node that has not caught up names %s", r.MasterAddr())
		}
		time.Sleep(5 * time.Second)
		if got := s.askSentinel(0, "PING"); got != "EOF" {
			s.t.Errorf("the port of a node that is cut off replied %q", got)
		}
		next := s.master(1, 2)
		s.Net.Heal()
		time.Sleep(15 * time.Second)
		s.wantMaster(next, 0, 1, 2)
	})
}

func TestMasterNeedsASentinelPort(t *testing.T) {
	simulate(t, config.Default(), 1, func(s *simulated) {
		s.cfg = sentinelConfig()
		for i := 1; i <= 2; i++ {
			s.start(i)
			s.WaitReady(i)
			s.wantMaster(1, i)
		}
		s.WaitPlaced()
		s.stop(1)
		s.cfg = config.Default()
		s.start(1)
		time.Sleep(5 * time.Second)
		s.wantMaster(2, 2)
		if got := s.askSentinel(2, "SENTINEL SENTINELS kahuna"); got != "" {
			s.t.Errorf("the other Sentinels are %q, want none", got)
		}
	})
}

func TestDrainedNodeIsTheLastResort(t *testing.T) {
	simulate(t, sentinelConfig(), 2, func(s *simulated) {
		s.cfg = config.Default()
		for i := 2; i <= 3; i++ {
			s.start(i)
			s.WaitReady(i)
		}
		s.keep(0, "NODE DRAIN n1").Close()
		time.Sleep(time.Second)
		s.WaitPlaced()
		s.stop(0)
		s.wantMaster(1, 1)
	})
}
