package daemon

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/redis/resp"
)

func TestContactMeter(t *testing.T) {
	const patience = 5 * time.Second
	start := time.Now()
	for _, c := range []struct {
		leader, majority bool
		after            time.Duration
		want             contact
	}{{false, false, cutOffAfter, cutOff}, {true, false, patience, cutOff}, {false, true, patience, leaderless}} {
		m := contactMeter{patience: patience, led: start, majority: start}
		before := m.observe(start.Add(c.after-1), c.leader, c.majority)
		if after := m.observe(start.Add(c.after), c.leader, c.majority); before != inContact || after != c.want {
			t.Errorf("%+v: got %d just before the limit, and %d at it", c, before, after)
		}
	}
	m := contactMeter{patience: patience}
	m.observe(start, false, false)
	if got := m.observe(start.Add(contactPoll), true, false); got != inContact {
		t.Errorf("got %d with a new leader and old polls, want inContact", got)
	}
}

// wantNext expects replies with these prefixes to be waiting. "EOF" stands for the end of the connection.
func (c *pipeClient) wantNext(prefixes ...string) {
	c.t.Helper()
	c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	defer c.SetReadDeadline(time.Time{})
	for _, want := range prefixes {
		reply, err := resp.ReadReply(c.in)
		got := fmt.Sprint(err)
		if err == nil {
			got = plain(reply)
		}
		if !strings.HasPrefix(got, want) {
			c.t.Errorf("node %d: got %q, want %q", c.node, got, want)
		}
	}
}

func closingConfig() *config.Config {
	cfg := config.Default()
	cfg.CutOffClosesClients = true
	return cfg
}

func TestCutOffNodeClosesClients(t *testing.T) {
	for name, lone := range map[string]int{"leader": 0, "follower": 2} {
		t.Run(name, func(t *testing.T) {
			simulate(t, closingConfig(), 3, func(s *simulated) {
				idle, subscriber, elsewhere := s.keep(lone, "PING"), s.keep(lone, "SUBSCRIBE news"), s.keep(1, "LOCK held a 600000")
				popper, waiter, busy := s.dial(lone), s.dial(lone), s.dial(lone)
				fmt.Fprint(popper, "BLPOP jobs 0\r\n")
				fmt.Fprint(waiter, "LOCK held b 1000 WAIT 600000\r\n")
				time.Sleep(time.Second)
				s.Net.Isolate(clustertest.Address(lone))
				time.Sleep(2 * time.Second)
				idle.want("PONG", "PING")
				fmt.Fprint(busy, "GET k\r\n")
				go fmt.Fprint(busy, "SET k 1\r\nMULTI\r\nSET k 2\r\nEXEC\r\nPING\r\n") // These wait in the socket.
				time.Sleep(3 * time.Second)
				idle.wantNext("EOF")
				subscriber.wantNext("EOF")
				popper.wantNext("EOF")
				time.Sleep(3 * time.Second)
				busy.wantNext("CLUSTERDOWN", "CLUSTERDOWN this node is cut off", "OK", "QUEUED", "CLUSTERDOWN", "PONG", "EOF")
				time.Sleep(2 * time.Second) // The waiter tries to cancel its call for a request timeout.
				waiter.wantNext("EOF")
				elsewhere.want("nil", "GET k")

				operator, reader := s.keep(lone, "CLUSTER STATUS"), s.dial(lone)
				subscriber = s.keep(lone, "SUBSCRIBE news")
				fmt.Fprint(reader, "GET k\r\n")
				time.Sleep(6 * time.Second)
				reader.wantNext("CLUSTERDOWN", "EOF")
				subscriber.wantNext("EOF")
				s.Net.Heal()
				time.Sleep(5 * time.Second)
				operator.want("OK", "SET k 3")
			})
		})
	}
}

func TestCutOffNodeKeepsClientsByDefault(t *testing.T) {
	simulate(t, config.Default(), 3, func(s *simulated) {
		c := s.keep(2, "GET k")
		s.Net.Isolate(clustertest.Address(2))
		time.Sleep(15 * time.Second)
		c.want("PONG", "PING")
		s.Net.Heal()
	})
}

func TestBoundLeasesSurviveAnOutageOfAllNodes(t *testing.T) {
	simulate(t, closingConfig(), 3, func(s *simulated) {
		idle, blocked, unbound := s.dial(2), s.dial(2), s.keep(2, "PING")
		leases := map[*pipeClient]string{}
		for _, c := range []*pipeClient{idle, blocked} {
			leases[c] = plain(c.do("LEASE GRANT 10000 CONNECTION"))
		}
		fmt.Fprint(blocked, "BLPOP jobs 0\r\n")
		time.Sleep(time.Second)
		s.Net.Isolate(clustertest.Address(0))
		s.Net.Isolate(clustertest.Address(1))
		time.Sleep(20 * time.Second)
		unbound.wantNext("EOF")
		blocked.wantNext("CLUSTERDOWN")
		s.Net.Heal()
		time.Sleep(30 * time.Second)
		for c, id := range leases {
			c.want(1, "LEASE RENEW "+id)
		}
	})
}

// The scripts of a pipeline do not each wait for the request timeout.
func TestCutOffNodeEndsARunningPipeline(t *testing.T) {
	simulate(t, closingConfig(), 3, func(s *simulated) {
		const script = "EVAL return(redis.call([[GET]],KEYS[1])) 1 k"
		c := s.keep(0, script)
		s.Net.Isolate(clustertest.Address(0))
		time.Sleep(2 * time.Second)
		fmt.Fprint(c, strings.Repeat(script+"\r\n", 3)+"KEYS *\r\n")
		time.Sleep(7 * time.Second)
		c.wantNext("CLUSTERDOWN", "CLUSTERDOWN", "CLUSTERDOWN", "CLUSTERDOWN", "EOF")
	})
}

// A Sentinel client checks each new connection with ROLE. An operator's ROLE closes nothing.
func TestCutOffNodeRefusesAtOnceAfterRole(t *testing.T) {
	simulate(t, closingConfig(), 3, func(s *simulated) {
		s.leadAll(0)
		s.Net.Isolate(clustertest.Address(0))
		time.Sleep(1200 * time.Millisecond)
		s.keep(1, "ROLE").want(1, "INCR n") // It waits for the election.
		time.Sleep(5 * time.Second)
		client, operator := s.keep(0, "ROLE"), s.keep(0, "ROLE")
		fmt.Fprint(client, "INCR n\r\n")
		client.wantNext("CLUSTERDOWN this node is cut off")
		time.Sleep(time.Second)
		client.wantNext("EOF")
		operator.do("INFO", "CLUSTER STATUS")
		s.Net.Heal()
		time.Sleep(5 * time.Second)
		operator.want(2, "INCR n")
	})
}

func TestEveryUserLearnsThatItsNodeIsCutOff(t *testing.T) {
	simulate(t, config.Default(), 3, func(s *simulated) {
		c := s.keep(0, "ACL SETUSER narrow on >secret", "AUTH narrow secret")
		for _, want := range []string{"cluster-state ok", "cluster-state fail"} {
			if got := plain(c.do("HELLO 2 REPLYTIME")); !strings.Contains(got, want) {
				s.t.Errorf("got %q, want %q", got, want)
			}
			s.Net.Isolate(clustertest.Address(0))
			time.Sleep(5 * time.Second)
		}
		s.Net.Heal()
	})
}
