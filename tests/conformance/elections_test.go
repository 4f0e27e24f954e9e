package conformance

import (
	"path"
	"sync/atomic"
)

// sharedElection has all agents stand in one election. Each leader also restores its key.
func sharedElection(s *scenario) {
	c, name := s.connect(s.addrs...), path.Dir(s.Name())
	leader := s.do(request{Op: "campaign", On: c, Name: name, Value: s.agent.name, TTL: s.ttl.Milliseconds()})
	s.expectHolders(name, leader.Value)
	s.expect(request{Op: "get", On: c, Name: name}, s.agent.name)
	s.operator.do("KDEL", name)
	s.until("the leader has restored its key", func() bool { return s.operator.do("KGET", name).Text == s.agent.name })
	s.do(request{Op: "release", On: leader.ID})
}

// The scenarios below campaign on the caller's lease.

// electionOnLease ends leaderships in three ways, none of which affects the lease or its other key.
func electionOnLease(s *scenario) {
	c, p := s.connectByProxy()
	name, other := s.name("election"), s.name("other")
	lease := s.do(request{Op: "lease", On: c, TTL: s.ttl.Milliseconds()})
	s.do(request{Op: "set", On: c, Name: other, Value: "up", Lease: lease.ID})
	p.setFilter(func(c command) bool {
		if c.args[0] == "LEASE" && c.args[1] != "RENEW" && c.args[1] != "NAMES" {
			s.Errorf("the election has sent %q", c.args)
		}
		return true
	})
	defer p.setFilter(nil)
	campaign := func(value string) request {
		return request{Op: "campaign", On: c, Name: name, Value: value, Lease: lease.ID}
	}

	first := s.do(campaign("first"))
	s.expect(request{Op: "get", On: c, Name: name}, "first")
	waiting := s.agent.start(campaign("second"))
	s.awaitWaiters(name, 1)
	s.do(request{Op: "release", On: first.ID})
	second := s.await(waiting, "")
	s.expect(request{Op: "get", On: c, Name: name}, "second")
	s.do(request{Op: "release", On: second.ID})
	s.expectHolders(name)
	s.awaitNoKey(name)

	broken := s.do(campaign("broken"))
	s.operator.do("LOCKBREAK", name)
	s.fails(request{Op: "ended", On: broken.ID}, lost)
	s.releaseLost(broken)
	s.awaitNoKey(name)

	replaced := s.do(campaign("replaced"))
	s.operator.pipeline([]string{"MULTI"}, []string{"LOCKBREAK", name}, []string{"KSET", name, "successor"}, []string{"EXEC"})
	s.releaseLost(replaced)
	s.expect(request{Op: "get", On: c, Name: name}, "successor")

	s.expect(request{Op: "valid", On: lease.ID}, "true")
	s.expect(request{Op: "get", On: c, Name: other}, "up")
}

// endOfElectionLease checks that a leadership and a waiting campaign end with their lease, whoever revokes it.
func endOfElectionLease(s *scenario) {
	c, name := s.connect(s.addrs...), s.name("election")
	for _, revoke := range []func(lease response){
		func(lease response) { s.do(request{Op: "release", On: lease.ID}) },
		func(lease response) { s.operator.do("LEASE", "REVOKE", lease.Value) },
	} {
		lease := s.do(request{Op: "lease", On: c, TTL: longTTL})
		campaign := request{Op: "campaign", On: c, Name: name, Value: "leader", Lease: lease.ID}
		leader := s.do(campaign)
		waiting := s.agent.start(campaign)
		s.awaitWaiters(name, 1)
		revoke(lease)
		if r := waiting.wait(); r.Error == "" {
			s.Fatalf("a campaign has won after the end of its lease: %+v", r)
		}
		s.until("the leadership has ended", func() bool { return s.do(request{Op: "valid", On: leader.ID}).Value == "false" })
		s.expectHolders(name)
		s.awaitNoKey(name)
	}
}

// failedElectionWrites checks that the lease keeps neither the lock of a campaign that could not publish its value, nor
// a key whose first deletion was lost.
func failedElectionWrites(s *scenario) {
	c, p := s.connectByProxy()
	name := s.name("election")
	lease := s.do(request{Op: "lease", On: c, TTL: longTTL})
	campaign := request{Op: "campaign", On: c, Name: name, Value: "leader", Lease: lease.ID}
	defer p.setFilter(nil)

	p.setFilter(func(c command) bool {
		if c.args[0] == "KSET" {
			c.client.Write([]byte("-ERR refused by the test\r\n"))
		}
		return c.args[0] != "KSET"
	})
	if r := s.agent.start(campaign).wait(); r.Error == "" {
		s.Fatalf("a campaign has won without its key: %+v", r)
	}
	s.expectHolders(name)

	var dropped atomic.Bool
	p.setFilter(func(c command) bool {
		drops := c.args[0] == "KDEL" && !dropped.Swap(true)
		if drops {
			c.client.Close()
		}
		return !drops
	})
	s.do(request{Op: "release", On: s.do(campaign).ID})
	s.awaitNoKey(name)
	s.expect(request{Op: "valid", On: lease.ID}, "true")
}

func (s *scenario) awaitNoKey(name string) {
	s.until("the key of the election is deleted", func() bool { return s.operator.do("KGET", name).Nil() })
}
