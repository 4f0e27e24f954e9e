package conformance

import (
	"fmt"
	"net"
	"slices"
	"time"

	"kahuna/client"
	"kahuna/tests/framework/wire"
)

// The scenarios in this file delay, drop and answer single commands with a proxy.

// lostReplies lets requests take effect and then closes their connections.
func lostReplies(s *scenario) {
	c, p := s.connectByProxy()
	name := s.name("name")
	loseReply := func(command string, r request) *call {
		commands := p.intercept(command)
		call := s.agent.start(r)
		caught := s.caught(commands)
		s.operator.do(caught.args...)
		caught.client.Close()
		return call
	}

	write := loseReply("KSET", request{Op: "set", On: c, Name: name, Value: "once"}).wait()
	if write.Error != uncertain {
		s.Fatalf("a write without a reply returned %+v, want the error %q", write, uncertain)
	}
	for _, want := range []string{"1", "2"} {
		if got := s.await(loseReply("SEQNEXT", request{Op: "next", On: c, Name: name}), "").Value; got != want {
			s.Fatalf("the sequence returned %s, want %s", got, want)
		}
	}
	// A later refusal does not make the first attempt's outcome known.
	attempts := 0
	p.setFilter(func(c command) bool {
		if c.args[0] != "SEQNEXT" {
			return true
		}
		attempts++
		if attempts == 1 {
			c.client.Close()
		} else {
			c.reject("NOPERM the user has lost its permission")
		}
		return false
	})
	s.fails(request{Op: "next", On: c, Name: name}, uncertain)
	hold := s.await(loseReply("LOCK", request{Op: "lock", On: c, Name: name, TTL: longTTL}), "")
	s.expectHolders(name, hold.Value)
}

// errorReplies checks that a write is repeated only if the reply says that it changed nothing.
func errorReplies(s *scenario) {
	c, p := s.connectByProxy()
	for _, test := range []struct{ reply, kind string }{
		{"TRYAGAIN the partition has no leader", ""},
		{"CLUSTERDOWN the partition has no quorum", ""},
		{"LOADING the node has not joined a cluster", ""},
		{"ERR max number of clients reached", ""},
		{"UNCERTAIN the write may take effect", uncertain},
		{"ERR value too large", rejected},
	} {
		name := s.name(test.reply)
		commands := p.intercept("KSET")
		write := s.agent.start(request{Op: "set", On: c, Name: name, Value: "v"})
		s.caught(commands).reject(test.reply)
		s.await(write, test.kind)
		if repeated := !s.operator.do("KGET", name).Nil(); repeated != (test.kind == "") {
			s.Fatalf("after %q, repeated is %v", test.reply, repeated)
		}
	}
}

// delayedRelease delivers a release after the client has acquired the lock again.
func delayedRelease(s *scenario) {
	c, p := s.connectByProxy()
	lock := request{Op: "lock", On: c, Name: s.name("lock"), TTL: longTTL, Wait: forever}
	first := s.do(lock)
	commands := p.intercept("UNLOCK")
	release := s.agent.start(request{Op: "release", On: first.ID})
	late := s.caught(commands)
	if !slices.Equal(late.args[3:5], []string{"TOKEN", first.Value}) {
		s.Errorf("the release %q does not name the token %s", late.args, first.Value)
	}
	late.client.Close()
	release.wait() // after an error, the client goes on in the background
	second := s.do(lock)
	s.operator.do(late.args...)
	s.expectHolders(lock.Name, second.Value)
}

// cancelledWait cancels a waiter in the queue, and one whose request is granted only afterwards.
func cancelledWait(s *scenario) {
	c, p := s.connectByProxy()
	lock := request{Op: "lock", On: c, Name: s.name("queued"), TTL: longTTL, Wait: forever, Cancellable: true}
	cancel := func(waiter *call) {
		s.do(request{Op: "cancel", On: waiter.ID})
		s.await(waiter, cancelled)
	}
	s.operator.do("LOCK", lock.Name, "operator", fmt.Sprint(longTTL))
	waiter := s.agent.start(lock)
	s.awaitWaiters(lock.Name, 1)
	cancel(waiter)
	s.awaitWaiters(lock.Name, 0)
	s.operator.do("UNLOCK", lock.Name, "operator")
	s.expectHolders(lock.Name)

	lock.Name = s.name("late")
	commands := p.intercept("LOCK")
	waiter = s.agent.start(lock)
	late := s.caught(commands)
	began := time.Now()
	cancel(waiter)
	if s.operator.do(late.args...).Nil() {
		s.Fatal("the late request was not granted")
	}
	if delay := time.Since(began); delay > 5*time.Second {
		s.stalled("the grant came after %v, later than a server would apply it", delay)
	}
	s.until("the late grant is released", func() bool { return s.operator.tokens(lock.Name) == nil })
}

// cutOff stops forwarding the commands of a holder, which must give up before its lease can end.
func cutOff(s *scenario) {
	c, p := s.connectByProxy()
	var last time.Time // when the last forwarded command arrived, which is after it was sent
	p.setFilter(func(command) bool {
		last = time.Now()
		return true
	})
	hold := s.do(request{Op: "lock", On: c, Name: s.name("lock"), TTL: s.ttl.Milliseconds()})
	lease := s.do(request{Op: "lease", On: c, TTL: s.ttl.Milliseconds()})
	notice := s.agent.start(request{Op: "ended", On: hold.ID})
	p.setFilter(func(command) bool { return false })
	// A delay of the test only makes these answers more certain.
	time.Sleep(time.Until(last.Add(s.ttl - client.Margin(s.ttl))))
	s.expect(request{Op: "valid", On: lease.ID}, "false")
	s.await(notice, lost)
	s.expect(request{Op: "valid", On: hold.ID}, "false")
}

// delayedReplies lets one renewal through and delays its reply. The TTL must count from before the
// request, because the server may have applied it at once.
func delayedReplies(s *scenario) {
	type renewed struct {
		object  response
		arrival chan time.Time
	}
	var all []renewed
	for _, r := range []request{{Op: "lock", Name: s.name("lock")}, {Op: "lease"}} {
		c, p := s.connectByProxy()
		r.On, r.TTL = c, s.ttl.Milliseconds()
		object, arrival, cut := s.do(r), make(chan time.Time, 1), false
		p.setFilter(func(c command) bool {
			if cut || c.args[0] != "LOCKEXTEND" && !slices.Contains(c.args, "RENEW") {
				return !cut
			}
			cut = true
			arrival <- time.Now()
			c.client.replyDelay.Store(int64(s.ttl / 10)) // an attempt has a sixth of the TTL
			return true
		})
		all = append(all, renewed{object, arrival})
	}
	for _, r := range all {
		s.until("the client sends a renewal", func() bool { return len(r.arrival) > 0 })
		// A delay of the test only makes this answer more certain.
		time.Sleep(time.Until((<-r.arrival).Add(s.ttl - client.Margin(s.ttl))))
		s.expect(request{Op: "valid", On: r.object.ID}, "false")
	}
}

// forgetfulBalancer makes all connections of a client silent, while new ones work.
func forgetfulBalancer(s *scenario) {
	c, p := s.connectByProxy()
	lock, busy, election := s.name("lock"), s.name("busy"), s.name("election")
	for _, name := range []string{busy, election} {
		s.operator.do("LOCK", name, "operator", fmt.Sprint(longTTL))
	}
	waiter := s.agent.start(request{Op: "lock", On: c, Name: busy, TTL: longTTL, Wait: forever})
	candidate := s.agent.start(request{Op: "campaign", On: c, Name: election, Value: "standby", TTL: longTTL})
	s.awaitWaiters(election, 1)
	s.awaitWaiters(busy, 1)
	time.Sleep(2 * time.Second) // WAITED restores a place only to within the delay of a request
	later, err := net.Dial("tcp", s.addrs[0])
	if err != nil {
		s.Fatal(err)
	}
	defer later.Close()
	later.Write(wire.Encode("LOCK", busy, "later", "1", "WAIT", fmt.Sprint(longTTL)))
	s.awaitWaiters(busy, 2)
	hold := s.do(request{Op: "lock", On: c, Name: lock, TTL: s.ttl.Milliseconds()})

	began := time.Now()
	p.forget()
	s.operator.do("UNLOCK", election, "operator") // the grant gets no further than the balancer
	s.expectHolders(election, s.await(candidate, "").Value)
	time.Sleep(time.Until(began.Add(s.ttl))) // only what was renewed since is still valid
	s.expectHeld(lock, hold)
	s.until("the waiter has its place again", func() bool {
		queue := s.operator.do("LOCKQUEUE", busy).Parts
		return len(queue) == 2 && queue[1].Field("owner").Text == "later"
	})
	later.Close()
	s.operator.do("UNLOCK", busy, "operator")
	s.expectHolders(busy, s.await(waiter, "").Value)
}

// acquireMany acquires locks with the scenario's TTL, a few at a time.
func (s *scenario) acquireMany(c, count int) map[string]response {
	const atOnce = 10
	holds := map[string]response{}
	for len(holds) < count {
		var calls []*call
		for i := len(holds); i < min(count, len(holds)+atOnce); i++ {
			calls = append(calls, s.agent.start(request{Op: "lock", On: c, Name: s.name(fmt.Sprint(i)), TTL: s.ttl.Milliseconds()}))
		}
		for _, call := range calls {
			holds[call.Name] = s.await(call, "")
		}
	}
	return holds
}

// stuckRenewal stalls each connection at the renewal of one lock, as an unavailable partition does.
func stuckRenewal(s *scenario) {
	c, p := s.connectByProxy()
	holds, stuck := s.acquireMany(c, 5), s.name("2")
	p.setFilter(func(c command) bool {
		if slices.Contains(c.args, stuck) {
			c.client.silent.Store(true)
		}
		return !c.client.silent.Load()
	})
	began := time.Now()
	s.fails(request{Op: "ended", On: holds[stuck].ID}, lost)
	delete(holds, stuck)
	time.Sleep(time.Until(began.Add(s.ttl)))
	for name, hold := range holds {
		s.expectHeld(name, hold)
	}
}

// manyHolds checks that many holds outlast their TTL on a few connections.
func manyHolds(s *scenario) {
	const count, connectionsMax = 150, 6
	c, p := s.connectByProxy()
	holds := s.acquireMany(c, count)
	time.Sleep(s.ttl)
	s.until("the client needs only a few connections", func() bool { return p.connections() <= connectionsMax })
	for name, hold := range holds {
		s.expectHeld(name, hold)
	}
}
