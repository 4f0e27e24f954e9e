package conformance

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/base/testutil/longtest"
)

// silentCostMax lies between the 6 s that a silent connection costs and the 30 s of a client without estimates.
const silentCostMax = 20 * time.Second

// silence makes a connection silent at the next command with a prefix. The server still runs that command.
// The channel gets the command.
func (p *proxy) silence(prefix string) <-chan command {
	caught := make(chan command, 1)
	p.setFilter(func(c command) bool {
		if strings.HasPrefix(strings.Join(c.args, " "), prefix) {
			c.client.silent.Store(true)
			p.filter = nil
			caught <- c
		}
		return true
	})
	return caught
}

// TestOverdueReplies checks that the clients tell a silent connection from a slow reply.
func TestOverdueReplies(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	// Each scenario has its own server, because a slow command raises the estimates of its node.
	fast := []string{startServer(t, t.TempDir()).Listen}
	slow := []string{startServer(t, t.TempDir()).Listen}
	agents := startAgents(t)
	t.Run("SilentConnections", func(t *testing.T) {
		newOperator(t, client.Options{Addrs: fast}).do("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-@dangerous", "-@connection")
		plan{setup: func() ([]string, []func()) { return fast, nil }, run: silentConnections}.execute(t, agents)
	})
	t.Run("PausedServer", func(t *testing.T) {
		pause := func() { newOperator(t, client.Options{Addrs: slow}).do("CLIENT", "PAUSE", "8000", "WRITE") }
		plan{setup: func() ([]string, []func()) { return slow, []func(){pause} }, run: pausedServer}.execute(t, agents)
	})
}

// silentConnections loses the reply to each kind of call, for a user that may run neither INFO nor PING.
func silentConnections(s *scenario) {
	lockOnLease := func(c int, name string, wait int64) request {
		lease := s.do(request{Op: "lease", On: c, TTL: longTTL})
		return request{Op: "lock", On: c, Name: s.name(name), TTL: longTTL, Lease: lease.ID, Wait: wait}
	}
	release := func(r request) request { return request{Op: "release", On: s.do(r).ID} }
	s.operator.do("LOCK", s.name("held"), "operator", fmt.Sprint(longTTL))
	began := time.Now()
	var checks []func()
	for _, test := range []struct {
		command, kind string
		prepare       func(c int) request
	}{
		{"KSET", uncertain, func(c int) request { return request{Op: "set", On: c, Name: s.name("key")} }},
		{"LOCK ", "", func(c int) request { return lockOnLease(c, "free", 1000) }},
		{"LOCK ", held, func(c int) request { return lockOnLease(c, "held", 1000) }},
		{"UNLOCK", "", func(c int) request { return release(lockOnLease(c, "released", 0)) }},
		{"LEASE REVOKE", "", func(c int) request {
			if s.agent.small { // Its leaders have no lease of their own.
				return release(request{Op: "lease", On: c, TTL: longTTL})
			}
			return release(request{Op: "campaign", On: c, Name: s.name("election"), TTL: longTTL})
		}},
		{"KSET", "", func(c int) request {
			return request{Op: "transfer", On: c, Name: s.name("aborted/"), Value: "v", Pessimistic: true}
		}},
		{"COMMIT", "", func(c int) request { return request{Op: "transfer", On: c, Name: s.name("committed/"), Value: "v"} }},
	} {
		if test.kind == uncertain && s.agent.name == "go" { // A write in Go always has 30 s, which package client tests.
			continue
		}
		p := startProxy(s.T, s.addrs[0])
		r := test.prepare(s.connectWith(request{Addrs: []string{p.addr}, User: "app", Password: "secret"}))
		if r.Op == "transfer" && s.agent.small {
			continue
		}
		commands := p.silence(test.command)
		call := s.agent.start(r)
		s.caught(commands)
		checks = append(checks, func() {
			s.await(call, test.kind)
			if took := time.Since(began); took > silentCostMax {
				s.stalled("%s without a reply to %s took %v", r.Op, test.command, took)
			}
		})
	}
	for _, check := range checks {
		check()
	}
	s.operator.do("UNLOCK", s.name("held"), "operator")
	for _, name := range []string{"held", "released", "election"} {
		s.expectHolders(s.name(name))
	}
	for _, name := range []string{"aborted/from", "committed/from"} {
		if got := s.operator.do("GET", s.name(name)).Text; got != "-1" && !s.agent.small {
			s.Errorf("%s is %q after one transfer", name, got)
		}
	}
}

// pausedServer checks that a write outwaits a delay that neither the settings nor the pace of the cluster show.
func pausedServer(s *scenario) {
	c := s.connect(s.addrs...)
	s.step()
	s.do(request{Op: "set", On: c, Name: s.name("key")})
}
