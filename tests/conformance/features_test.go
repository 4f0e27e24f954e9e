package conformance

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/client"
)

// The scenarios in this file need no fault.

func lockModes(s *scenario) {
	c, name := s.connect(s.addrs...), s.name("lock")
	exclusive := request{Op: "lock", On: c, Name: name, TTL: longTTL}
	first := s.do(exclusive)
	s.expectHolders(name, first.Value)
	s.fails(exclusive, held)
	s.fails(request{Op: "lock", On: c, Name: name, TTL: longTTL, Wait: 100}, held)
	s.expect(request{Op: "set", On: c, Name: name, Value: "fenced", Fence: first.ID}, "1")
	s.do(request{Op: "release", On: first.ID})
	s.expect(request{Op: "valid", On: first.ID}, "false")
	s.fails(request{Op: "set", On: c, Name: name, Value: "late", Fence: first.ID}, condition)
	s.expect(request{Op: "get", On: c, Name: name}, "fenced")

	shared := request{Op: "lock", On: c, Name: name, TTL: longTTL, Shared: true}
	s.expectHolders(name, s.do(shared).Value, s.do(shared).Value)
	s.fails(exclusive, held)

	permit := request{Op: "lock", On: c, Name: s.name("semaphore"), TTL: longTTL, Permits: 2}
	taken := []response{s.do(permit), s.do(permit)}
	s.fails(permit, held)
	s.do(request{Op: "release", On: taken[0].ID})
	s.expectHolders(permit.Name, taken[1].Value, s.do(permit).Value)
}

// longWait checks that a hold has its whole TTL after a wait that was longer than the TTL.
func longWait(s *scenario) {
	c, name := s.connect(s.addrs...), s.name("lock")
	s.operator.do("LOCK", name, "operator", fmt.Sprint(longTTL))
	waiter := s.agent.start(request{Op: "lock", On: c, Name: name, TTL: s.ttl.Milliseconds(), Wait: forever})
	s.awaitWaiters(name, 1)
	time.Sleep(s.ttl)
	s.operator.do("UNLOCK", name, "operator")
	hold := s.await(waiter, "")
	s.expectHeld(name, hold)
	s.operator.do("LOCKBREAK", name)
	s.fails(request{Op: "ended", On: hold.ID}, lost)
}

func leases(s *scenario) {
	c, name := s.connect(s.addrs...), s.name("attached")
	lease := s.do(request{Op: "lease", On: c, TTL: longTTL})
	s.do(request{Op: "set", On: c, Name: name, Value: "up", Lease: lease.ID})
	hold := s.do(request{Op: "lock", On: c, Name: name, Lease: lease.ID})
	s.expectHolders(name, hold.Value)
	s.do(request{Op: "release", On: lease.ID})
	s.expect(request{Op: "valid", On: hold.ID}, "false")
	s.expect(request{Op: "get", On: c, Name: name}, "")
	s.expectHolders(name)
	s.fails(request{Op: "set", On: c, Name: name, Value: "late", Lease: lease.ID}, lost)

	lease = s.do(request{Op: "lease", On: c, TTL: s.ttl.Milliseconds()})
	hold = s.do(request{Op: "lock", On: c, Name: name, Lease: lease.ID})
	s.operator.do("LEASE", "REVOKE", lease.Value)
	s.fails(request{Op: "ended", On: lease.ID}, lost)
	s.fails(request{Op: "ended", On: hold.ID}, lost)
}

// adoption continues a lease in another client. The previous holder loses it, and can neither end it nor
// change its locks, before or after it learns of the adoption.
func adoption(s *scenario) {
	previous, next, name := s.connect(s.addrs...), s.connect(s.addrs...), s.name("attached")
	granted := s.do(request{Op: "lease", On: previous, TTL: s.ttl.Milliseconds()})
	s.do(request{Op: "set", On: previous, Name: name, Value: "up", Lease: granted.ID})
	early := s.do(request{Op: "lock", On: previous, Name: s.name("early"), Lease: granted.ID})
	late := s.do(request{Op: "lock", On: previous, Name: s.name("late"), Lease: granted.ID})
	adopted := s.do(request{Op: "adopt", On: next, Value: granted.Value})
	s.releaseLost(early)
	s.fails(request{Op: "lock", On: previous, Name: s.name("new"), Lease: granted.ID}, lost)
	s.fails(request{Op: "ended", On: granted.ID}, lost)
	s.releaseLost(late)
	s.releaseLost(granted)
	s.expectHolders(s.name("early"), early.Value)
	s.expectHolders(s.name("late"), late.Value)
	s.expectHolders(s.name("new"))
	s.expectValid(adopted, func() bool { return s.operator.do("KGET", name).Text == "up" })
	s.do(request{Op: "release", On: adopted.ID})
	s.expect(request{Op: "get", On: next, Name: name}, "")
	s.fails(request{Op: "adopt", On: next, Value: granted.Value}, lost)
}

// releaseAfterAdoption delivers a release that was sent before an adoption, and lets an adopted leader resign.
func releaseAfterAdoption(s *scenario) {
	c, p := s.connectByProxy()
	lock, election := s.name("lock"), s.name("election")
	lease := s.do(request{Op: "lease", On: c, TTL: longTTL})
	hold := s.do(request{Op: "lock", On: c, Name: lock, Lease: lease.ID})
	unlock := p.intercept("UNLOCK")
	release := s.agent.start(request{Op: "release", On: hold.ID})
	delayed := s.caught(unlock)
	p.setFilter(func(c command) bool { return c.args[0] != "UNLOCK" })
	s.operator.do("LEASE", "ADOPT", lease.Value)
	p.setFilter(nil)
	if _, err := s.operator.c.Do(s.Context(), delayed.args...); !errors.Is(err, client.ErrLost) {
		s.Errorf("the late %q ended with %v", delayed.args, err)
	}
	delayed.client.Close()
	release.wait()
	s.expectHolders(lock, hold.Value)

	leader := s.do(request{Op: "campaign", On: c, Name: election, Value: "leader", TTL: longTTL})
	s.operator.do("LEASE", "ADOPT", fmt.Sprint(s.operator.do("KGET", election, "META").Field("lease").Int))
	s.fails(request{Op: "release", On: leader.ID}, lost)
	s.expectHolders(election, leader.Value)
}

// unansweredChecks keeps a hold on a lease and a leadership for longer than their TTL, while no read gets a reply.
func unansweredChecks(s *scenario) {
	c, p := s.connectByProxy()
	lock, election := s.name("lock"), s.name("election")
	lease := s.do(request{Op: "lease", On: c, TTL: s.ttl.Milliseconds()})
	hold := s.do(request{Op: "lock", On: c, Name: lock, Lease: lease.ID})
	leader := s.do(request{Op: "campaign", On: c, Name: election, Value: "leader", TTL: s.ttl.Milliseconds()})
	p.setFilter(func(c command) bool {
		if c.args[0] == "LOCKINFO" && !slices.Contains(c.args, "OWNER") {
			s.Errorf("the check %q lists all holders", c.args)
		}
		c.client.silent.Store(c.args[0] == "LOCKINFO" || c.args[0] == "KGET" || slices.Contains(c.args, "NAMES"))
		return !c.client.silent.Load()
	})
	time.Sleep(s.ttl * 4 / 3)
	p.setFilter(nil)
	s.expectHeld(lock, hold)
	s.expectHeld(election, leader)
	s.operator.do("LOCKBREAK", lock)
	s.fails(request{Op: "ended", On: hold.ID}, lost)
}

func election(s *scenario) {
	c, name := s.connect(s.addrs...), s.name("election")
	observer := request{Op: "pull", On: s.do(request{Op: "observe", On: c, Name: name}).ID, Count: 1}
	s.expect(observer, "")
	first := s.do(request{Op: "campaign", On: c, Name: name, Value: "first", TTL: longTTL})
	second := s.agent.start(request{Op: "campaign", On: c, Name: name, Value: "second", TTL: longTTL})
	s.awaitWaiters(name, 1)
	s.operator.do("KSET", name+"-other", "not the election")
	s.do(request{Op: "proclaim", On: first.ID, Value: "changed"})
	s.operator.do("KDEL", name)
	s.until("the leader has restored its key", func() bool { return s.operator.do("KGET", name).Text == "changed" })
	s.do(request{Op: "release", On: first.ID})
	leader := s.await(second, "")
	s.fails(request{Op: "proclaim", On: first.ID, Value: "stale"}, lost)
	s.expectHolders(name, leader.Value)
	for previous, want := "", []string{"first", "changed", "", "changed", "", "second"}; len(want) > 0; {
		got := s.do(observer).Value
		switch got {
		case want[0]:
			want = want[1:]
		case previous: // a write whose reply was late can be repeated
		default:
			s.Fatalf("the observer got %q, want %q", got, want)
		}
		previous = got
	}
}

// largeNumbers checks that no client rounds a 64-bit number.
func largeNumbers(s *scenario) {
	c := s.connect(s.addrs...)
	for _, start := range []int64{math.MaxInt64 - 3, math.MinInt64 + 1, 1<<53 + 1, 4294967290000000001} {
		name := s.name(fmt.Sprint(start))
		s.operator.do("SEQCREATE", name, "START", fmt.Sprint(start), "MIN", fmt.Sprint(start))
		s.expect(request{Op: "next", On: c, Name: name}, fmt.Sprint(start))
		s.expect(request{Op: "reserve", On: c, Name: name, Count: 3}, fmt.Sprint(start+1, start+3, 1))
	}
	s.fails(request{Op: "next", On: c, Name: s.name(fmt.Sprint(int64(math.MaxInt64 - 3)))}, rejected)
}

// commitsSince returns the lines that a watch must report.
func (s *scenario) commitsSince(prefix string, since int64) (lines []string) {
	var last int64
	for _, change := range s.operator.history(prefix, since) {
		if timestamp := change.Parts[0].Int; timestamp != last {
			lines, last = append(lines, fmt.Sprint(timestamp)), timestamp
		}
		lines[len(lines)-1] += " " + change.Parts[1].Text
		if value := change.Parts[3]; !value.Nil() {
			lines[len(lines)-1] += "=" + value.Text
		}
	}
	return lines
}

// slowWatch lets a watch fall several pages behind, and resumes another one in the middle.
func slowWatch(s *scenario) {
	const commits, keysPerCommit = 30, 70
	c, p := s.connectByProxy()
	prefix := s.name("")
	s.operator.do("KSET", prefix+"before", "größe")
	at, entries, _ := strings.Cut(s.do(request{Op: "snapshot", On: c, Name: prefix}).Value, " ")
	since, err := strconv.ParseInt(at, 10, 64)
	if want := prefix + "before=größe"; err != nil || entries != want {
		s.Fatalf("the snapshot is %q at %q, want %q", entries, at, want)
	}
	watch := s.do(request{Op: "watch", On: c, Name: prefix, Since: since}).ID
	s.operator.do("KDEL", prefix+"before")
	first := s.do(request{Op: "pull", On: watch, Count: 1}).Value
	s.awaitWatches(p, 0)

	var writes [][]string
	for i := range commits {
		write := []string{"MSET"}
		for k := range keysPerCommit {
			write = append(write, fmt.Sprint(prefix, i, "/", k), fmt.Sprint(i))
		}
		writes = append(writes, write)
	}
	s.operator.pipeline(writes...)
	want := s.commitsSince(prefix, since)
	if first != want[0] {
		s.Fatalf("the first commit is %q, want %q", first, want[0])
	}
	page := p.intercept("KWATCH ADD")
	rest := s.agent.start(request{Op: "pull", On: watch, Count: len(want) - 1})
	s.caught(page).client.Close()
	if got := s.await(rest, "").Value; got != strings.Join(want[1:], "\n") {
		s.Fatalf("the watch reported\n%.2000s\nwant\n%.2000s", got, strings.Join(want[1:], "\n"))
	}
	if got := strings.Count(s.do(request{Op: "snapshot", On: c, Name: prefix}).Value, "="); got != commits*keysPerCommit {
		s.Fatalf("the snapshot has %d keys, want %d", got, commits*keysPerCommit)
	}

	fmt.Sscan(want[commits/2], &since)
	resumed := s.do(request{Op: "watch", On: c, Name: prefix, Since: since}).ID
	s.expect(request{Op: "pull", On: resumed, Count: 1}, want[commits/2+1])

	// A cluster keeps at least ten minutes of history, so the proxy gives the reply for a later time.
	s.awaitWatches(p, 0)
	page = p.intercept("KWATCH ADD")
	behind := s.agent.start(request{Op: "pull", On: watch, Count: 1})
	s.caught(page).reject("ERR the history after " + at + " was collected: SINCE is too old")
	s.await(behind, collected)
}
