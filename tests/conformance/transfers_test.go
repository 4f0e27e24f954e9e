package conformance

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
)

// A transfer is a transaction that decrements the key "from" with DECR, and then reads and increments the counter "to".

// interruption is a command of a transfer that gets no reply, because its node fails.
type interruption struct {
	name     string
	command  string
	executed bool // whether the server runs the command
	// control makes the proxies claim that the transfer was aborted. The client then acts like one that repeats an
	// uncertain commit, and the checker must report that.
	control bool
}

// transfers checks that each transfer takes effect exactly once, wherever the failure of the leader interrupts it.
func transfers(s *scenario) {
	var checks []func()
	for _, pessimistic := range []bool{false, true} {
		for _, at := range []interruption{
			{name: "between the writes", command: "KSET"},
			{name: "before the commit", command: "COMMIT"},
			{name: "after the commit", command: "COMMIT", executed: true},
			{name: "negative control", command: "COMMIT", executed: true, control: true},
		} {
			checks = append(checks, s.beginTransfers(at, pessimistic))
		}
	}
	s.step() // kills the leader
	for _, check := range checks {
		check()
	}
}

// beginTransfers runs a transfer up to its interruption, and starts two rivals on the same keys. The function that
// it returns breaks the first one's connection, and checks the keys when all have ended.
func (s *scenario) beginTransfers(at interruption, pessimistic bool) (check func()) {
	c, commands := s.connectForInterruption(at)
	prefix := s.name(fmt.Sprintf("%s, pessimistic %v/", at.name, pessimistic))
	since := s.operator.do("TIMESTAMP").Int
	start := func(name string) *call {
		return s.agent.start(request{Op: "transfer", On: c, Name: prefix, Value: name, Pessimistic: pessimistic, Wait: patience.Milliseconds() / 2})
	}
	first := start("first")
	interrupted := s.caught(commands)
	if at.executed && !poll(patience/4, func() bool { return !s.operator.do("GET", prefix+"to").Nil() }) {
		s.stalled("the intercepted COMMIT has failed")
	}
	calls := []*call{first, start("second"), start("third")}
	return func() {
		interrupted.client.Close()
		outcomes := map[string]outcome{}
		for _, call := range calls {
			outcomes[call.Value] = outcomeOf(s.await(call, ""))
		}
		versions := s.operator.versions(prefix+"to", since)
		err := checkCounter(versions, outcomes)
		if at.control && !strings.Contains(fmt.Sprint(err), "applied twice") || !at.control && err != nil {
			s.Errorf("%s: the checker reports %v", prefix, err)
		}
		if from := s.operator.do("GET", prefix+"from").Text; from != fmt.Sprint(-len(versions)) {
			s.Errorf("%sfrom is %s after %d transfers", prefix, from, len(versions))
		}
	}
}

// connectForInterruption returns a client of the leader and a follower, and a channel that gets the interrupted command.
func (s *scenario) connectForInterruption(at interruption) (int, <-chan command) {
	caught := make(chan command, 1)
	var interrupted atomic.Bool
	filter := func(c command) bool {
		switch {
		case c.args[0] == at.command && interrupted.CompareAndSwap(false, true):
			c.client.silent.Store(true)
			caught <- c
			return at.executed
		case c.args[0] == "TXNSTATUS" && at.control:
			io.WriteString(c.client, "*2\r\n+aborted\r\n$-1\r\n")
			return false
		}
		return true
	}
	leader, follower := startProxy(s.T, s.addrs[0]), startProxy(s.T, s.addrs[1])
	leader.setFilter(filter)
	follower.setFilter(filter)
	return s.connect(leader.addr, follower.addr), caught
}
