package conformance

import (
	"slices"
	"sync/atomic"
)

// The scenarios in this file check when a release reports a loss.

// releaseLost releases something whose loss the client may have reported already. Go always returns the loss again. The
// other clients, in which it would be an exception, raise it only once.
func (s *scenario) releaseLost(object response) {
	s.Helper()
	release := s.agent.start(request{Op: "release", On: object.ID})
	if s.agent.name == "go" {
		s.await(release, lost)
		return
	}
	if r := release.wait(); r.Error == unavailable || r.Error == uncertain {
		s.stalled("release: %s", r.Message)
	} else if r.Error != "" && r.Error != lost {
		s.Fatalf("release: got %+v", r)
	}
}

// lossAtRelease ends each kind of hold on the server before the client has renewed or checked it.
func lossAtRelease(s *scenario) {
	c, p := s.connectByProxy()
	name := s.name("lock")
	lease := s.do(request{Op: "lease", On: c, TTL: longTTL})
	for _, lock := range []request{{TTL: longTTL}, {TTL: longTTL, Shared: true}, {TTL: longTTL, Permits: 2}, {Lease: lease.ID}} {
		lock.Op, lock.On, lock.Name = "lock", c, name
		hold := s.do(lock)
		s.operator.do("LOCKBREAK", name)
		s.fails(request{Op: "release", On: hold.ID}, lost)
	}
	s.operator.do("LEASE", "REVOKE", lease.Value)
	s.fails(request{Op: "release", On: lease.ID}, lost)

	leader := s.do(request{Op: "campaign", On: c, Name: name, Value: "leader", TTL: longTTL})
	p.setFilter(func(c command) bool { return c.args[0] != "LOCKINFO" })
	defer p.setFilter(nil)
	s.operator.do("LOCKBREAK", name)
	if r := s.agent.start(request{Op: "release", On: leader.ID}).wait(); r.Error != lost {
		s.stalled("the resignation returned %+v; a check may have been in flight", r)
	}
}

// repeatedRelease loses the reply to a release that has taken effect. Its repetition finds nothing, which is no loss.
func repeatedRelease(s *scenario) {
	c, p := s.connectByProxy()
	defer p.setFilter(nil)
	for _, grant := range []request{{Op: "lock"}, {Op: "lease"}, {Op: "campaign", Value: "leader"}} {
		grant.On, grant.Name, grant.TTL = c, s.name(grant.Op), longTTL
		object := s.do(grant)
		first := make(chan command, 1)
		var seen atomic.Bool
		p.setFilter(func(c command) bool {
			releases := c.args[0] == "UNLOCK" || slices.Contains(c.args, "REVOKE")
			if releases && !seen.Swap(true) {
				first <- c
				return false
			}
			return true
		})
		release := s.agent.start(request{Op: "release", On: object.ID})
		withheld := s.caught(first)
		s.operator.do(withheld.args...)
		withheld.client.Close()
		s.await(release, "")
	}
}
