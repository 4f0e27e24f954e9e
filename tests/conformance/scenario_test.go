package conformance

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"kahuna/client"
)

// longTTL is the TTL of a hold that must neither expire nor be renewed during a scenario.
const longTTL = 3_600_000

// plan describes one scenario and its faults.
type plan struct {
	// ttl is the TTL of the holds that must be renewed or must expire.
	ttl time.Duration
	// setup runs before each round. It returns the addresses for the agents, and the steps. The test's
	// own connections avoid the first of several addresses, which is that of the node that fails.
	setup func() (addrs []string, steps []func())
	// run is the scenario. It calls scenario.step to wait for the next step. A step runs when all agents
	// wait for it or have finished, so those at the end can repair the cluster.
	run func(*scenario)
}

// rounds is how often a scenario runs before a lack of progress fails it.
const rounds = 3

// execute runs a plan on all agents at the same time.
//
// A wrong answer or a lost lock fails the test at once. But on a starved machine a correct client can
// give up on a request, such as a release after two seconds. Such an agent runs the scenario again.
func (p plan) execute(t *testing.T, agents []*agent) {
	for round := 1; len(agents) > 0 && !t.Failed(); round++ {
		addrs, steps := p.setup()
		barriers := make([]barrier, len(steps))
		for i := range barriers {
			barriers[i].arrived.Add(len(agents))
			barriers[i].passed = make(chan struct{})
		}
		var running sync.WaitGroup
		stalled := make([]*agent, len(agents))
		for i, a := range agents {
			s := &scenario{agent: a, addrs: addrs, ttl: p.ttl, barriers: barriers}
			running.Go(func() {
				defer s.leave()
				t.Run(a.name, func(t *testing.T) {
					if s.play(t, p.run, round == rounds) {
						stalled[i] = a
					}
				})
			})
		}
		runSteps(steps, barriers, &running)
		agents = slices.DeleteFunc(stalled, func(a *agent) bool { return a == nil })
	}
}

// runSteps runs each step behind its barrier. It waits for the scenarios even if a step fails.
func runSteps(steps []func(), barriers []barrier, running *sync.WaitGroup) {
	defer running.Wait()
	done := 0
	defer func() {
		for i := done; i < len(barriers); i++ {
			close(barriers[i].passed)
		}
	}()
	for ; done < len(steps); done++ {
		barriers[done].arrived.Wait()
		steps[done]()
		close(barriers[done].passed)
	}
}

type barrier struct {
	arrived sync.WaitGroup
	passed  chan struct{}
}

// scenario is the run of a plan on one agent.
type scenario struct {
	*testing.T
	agent    *agent
	addrs    []string
	ttl      time.Duration
	operator *operator
	barriers []barrier // those that the scenario has not reached
}

// stall is the panic that ends a scenario which made no progress.
type stall string

// play runs the scenario and reports whether it should be run again.
func (s *scenario) play(t *testing.T, run func(*scenario), last bool) (again bool) {
	s.T = t
	s.operator = newOperator(t, client.Options{Addrs: s.addrs[min(1, len(s.addrs)-1):]})
	defer func() {
		switch reason := recover().(type) {
		case nil:
		case stall:
			again = !last
			if last {
				t.Errorf("in the last round: %s", reason)
			} else {
				t.Logf("repeating the scenario: %s", reason)
			}
		default:
			panic(reason)
		}
	}()
	run(s)
	return false
}

// step waits until the next step of the plan has run.
func (s *scenario) step() {
	next := &s.barriers[0]
	s.barriers = s.barriers[1:]
	next.arrived.Done()
	<-next.passed
}

func (s *scenario) leave() {
	for i := range s.barriers {
		s.barriers[i].arrived.Done()
	}
}

// stalled ends the scenario for a reason that a starved machine can cause.
func (s *scenario) stalled(format string, args ...any) { panic(stall(fmt.Sprintf(format, args...))) }

// name returns a name that no other scenario, agent or round uses.
func (s *scenario) name(suffix string) string { return s.Name() + "/" + suffix }

// await returns the response to a call, which must have the given kind of error, or none.
func (s *scenario) await(c *call, kind string) response {
	s.Helper()
	r := c.wait()
	switch r.Error {
	case kind:
	case unavailable, uncertain:
		s.stalled("%s %s: %s", c.Op, c.Name, r.Message)
	default:
		s.Fatalf("%s %s: got %+v, want the error %q", c.Op, c.Name, r, kind)
	}
	return r
}

// do makes a call that must succeed.
func (s *scenario) do(r request) response {
	s.Helper()
	return s.await(s.agent.start(r), "")
}

// expect makes a call that must return a value.
func (s *scenario) expect(r request, want string) {
	s.Helper()
	if got := s.do(r).Value; got != want {
		s.Fatalf("%s %s: got %.500q, want %.500q", r.Op, r.Name, got, want)
	}
}

// fails makes a call that must fail with a kind of error.
func (s *scenario) fails(r request, kind string) {
	s.Helper()
	s.await(s.agent.start(r), kind)
}

// connect creates a client that is closed when the scenario ends.
func (s *scenario) connect(addrs ...string) int {
	return s.connectWith(request{Addrs: addrs})
}

func (s *scenario) connectWith(r request) int {
	r.Op = "connect"
	id := s.do(r).ID
	s.Cleanup(func() { s.agent.start(request{Op: "close", On: id}).wait() })
	return id
}

// connectByProxy creates a client whose only address is that of a new proxy.
func (s *scenario) connectByProxy() (int, *proxy) {
	p := startProxy(s.T, s.addrs[0])
	return s.connect(p.addr), p
}

// caught returns the command that a proxy has intercepted.
func (s *scenario) caught(commands <-chan command) (c command) {
	s.Helper()
	select {
	case c = <-commands:
	case <-time.After(patience):
		s.Fatal("the client did not send the expected command")
	}
	return c
}

// until waits for a condition.
func (s *scenario) until(what string, ok func() bool) {
	s.Helper()
	if !poll(patience, ok) {
		s.Fatalf("timed out waiting until %s", what)
	}
}

// awaitWaiters waits until the queue of a lock has a length.
func (s *scenario) awaitWaiters(lock string, count int) {
	s.Helper()
	s.until(fmt.Sprintf("%s has %d waiters", lock, count), func() bool {
		return len(s.operator.do("LOCKQUEUE", lock).Parts) == count
	})
}

// expectHolders checks the tokens that hold a lock with a longTTL.
func (s *scenario) expectHolders(lock string, want ...string) {
	s.Helper()
	slices.Sort(want)
	if got := s.operator.tokens(lock); !slices.Equal(got, want) {
		s.Fatalf("%s is held with the tokens %q, want %q", lock, got, want)
	}
}

// expectValid checks that the client still trusts a hold, lease or leadership, and that it is right.
// onServer reports whether the server has it.
func (s *scenario) expectValid(object response, onServer func() bool) {
	s.Helper()
	exists := onServer() // first, so that an expiry between the two questions is no contradiction
	if s.do(request{Op: "valid", On: object.ID}).Value != "true" {
		s.Fatalf("the client has lost %s: %s", object.Value, s.agent.start(request{Op: "ended", On: object.ID}).wait().Message)
	}
	if !exists {
		s.Fatalf("the client trusts %s, which has ended on the server", object.Value)
	}
}

// expectHeld is expectValid for a lock.
func (s *scenario) expectHeld(lock string, hold response) {
	s.Helper()
	s.expectValid(hold, func() bool { return slices.Contains(s.operator.tokens(lock), hold.Value) })
}
