package conformance

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/tests/framework/wire"
)

// A counter is a key whose value is the count and the name of the increment that wrote it. An
// increment reads the key and writes it under a lock. The write has no condition on the key, so the
// count is exact only if the lock and the fence work.

// outcome is what a client reported for the write of an increment.
type outcome int

const (
	acknowledged outcome = iota
	refused              // the error said that nothing was changed
	unknown
)

func outcomeOf(write response) outcome {
	switch write.Error {
	case "":
		return acknowledged
	case condition, unavailable:
		return refused
	}
	return unknown
}

// incremented returns the value that follows the one that was read.
func incremented(read, increment string) string {
	var count int
	fmt.Sscan(read, &count) // a missing key counts as 0
	return fmt.Sprint(count+1, " ", increment)
}

// checkCounter compares all versions of a counter with the outcomes of the increments.
func checkCounter(versions []string, outcomes map[string]outcome) error {
	applied := map[string]bool{}
	for i, version := range versions {
		count, increment, _ := strings.Cut(version, " ")
		outcome, known := outcomes[increment]
		switch {
		case applied[increment]:
			return fmt.Errorf("increment %s was applied twice", increment)
		case !known || outcome == refused:
			return fmt.Errorf("increment %s was applied although it was refused", increment)
		case count != fmt.Sprint(i+1):
			return fmt.Errorf("an update was lost: increment %d (%s) wrote %s", i+1, increment, count)
		}
		applied[increment] = true
	}
	for increment, outcome := range outcomes {
		if outcome == acknowledged && !applied[increment] {
			return fmt.Errorf("increment %s was acknowledged but not applied", increment)
		}
	}
	return nil
}

func TestCheckCounter(t *testing.T) {
	outcomes := map[string]outcome{"a": acknowledged, "b": unknown, "c": refused}
	for history, want := range map[string]string{
		"1 a":     "<nil>",
		"1 b,2 a": "<nil>",
		"1 a,1 b": "was lost",
		"1 a,2 a": "twice",
		"1 a,2 c": "although it was refused",
		"1 b":     "not applied",
	} {
		if err := checkCounter(strings.Split(history, ","), outcomes); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", history, err, want)
		}
	}
}

// versions returns the values that a key has had.
func (o *operator) versions(key string, since int64) (all []string) {
	for _, change := range o.history(key, since) {
		all = append(all, change.Parts[3].Text)
	}
	return all
}

// pausedHolder pauses a holder between its read and its write, until another owner has incremented
// the counter. Its second counter is the negative control: without the fence, an update is lost.
func pausedHolder(s *scenario) {
	c, lock := s.connect(s.addrs...), s.name("lock")
	since := s.operator.do("TIMESTAMP").Int
	hold := s.do(request{Op: "lock", On: c, Name: lock, TTL: s.ttl.Milliseconds(), Wait: forever})
	fenced, unfenced := s.name("fenced"), s.name("unfenced")
	read := map[string]string{}
	for _, key := range []string{fenced, unfenced} {
		read[key] = s.do(request{Op: "get", On: c, Name: key}).Value
	}

	s.step() // pauses the agent
	s.until("the hold has expired", func() bool { return !s.operator.do("LOCK", lock, "operator", fmt.Sprint(longTTL)).Nil() })
	for key := range read {
		s.operator.do("KSET", key, incremented("", "successor"), "NX")
	}
	valid := s.agent.start(request{Op: "valid", On: hold.ID}) // ready before any overdue timer
	s.step()                                                  // resumes the agent

	if s.await(valid, "").Value != "false" {
		s.Error("the client trusts a hold that expired while it was paused")
	}
	increment := func(key string, fence int) error {
		write := s.agent.start(request{Op: "set", On: c, Name: key, Value: incremented(read[key], "paused"), Fence: fence}).wait()
		if write.Error == unavailable || write.Error == uncertain {
			s.stalled("%s", write.Message)
		}
		return checkCounter(s.operator.versions(key, since), map[string]outcome{"successor": acknowledged, "paused": outcomeOf(write)})
	}
	if err := increment(fenced, hold.ID); err != nil {
		s.Error(err)
	}
	if err := increment(unfenced, 0); !strings.Contains(fmt.Sprint(err), "an update was lost") {
		s.Errorf("negative control: without the fence, the checker reports %v", err)
	}
	s.agent.start(request{Op: "release", On: hold.ID}).wait() // an expired hold gets little time for it
	if len(s.operator.tokens(lock)) != 1 {
		s.Error("the release of the expired hold ended its successor")
	}
}

const (
	crowdName = "crowd" // the counter and its lock
	crowdTTL  = 3000
	// crowdPause leaves the processors to the scenarios.
	crowdPause = 300 * time.Millisecond
	// Every releasePeriod-th release arrives releaseDelay late, after the client has repeated it.
	releasePeriod = 25
	releaseDelay  = 2 * time.Second
)

// crowd is all agents, each of which increments one counter again and again.
type crowd struct {
	t        *testing.T
	operator *operator
	since    int64
	stopping atomic.Bool
	running  sync.WaitGroup
	releases atomic.Int64

	mu       sync.Mutex
	outcomes map[string]outcome
	progress map[*agent]int // acknowledged increments
}

func startCrowd(t *testing.T, k *cluster, agents []*agent) *crowd {
	c := &crowd{t: t, operator: newOperator(t, client.Options{Addrs: k.addrs}), outcomes: map[string]outcome{}, progress: map[*agent]int{}}
	c.since = c.operator.do("TIMESTAMP").Int
	var addrs []string
	for _, addr := range k.addrs {
		p := startProxy(t, addr)
		p.setFilter(func(command command) bool { return !c.delay(command, addr) })
		addrs = append(addrs, p.addr)
	}
	for _, a := range agents {
		c.progress[a] = 0
	}
	for i, a := range agents {
		rotated := []string{addrs[i%3], addrs[(i+1)%3], addrs[(i+2)%3]}
		c.running.Go(func() { c.work(a, rotated) })
	}
	t.Cleanup(c.stop)
	return c
}

// delay reports whether it has arranged for a command to arrive late.
func (c *crowd) delay(command command, addr string) bool {
	if command.args[0] != "UNLOCK" || c.releases.Add(1)%releasePeriod != 0 {
		return false
	}
	command.client.Close() // Otherwise the client would wait for the reply instead of repeating the release.
	time.AfterFunc(releaseDelay, func() {
		if conn, err := wire.Dial(addr, patience); err == nil { // the node can be down
			conn.Do(command.args...)
			conn.Close()
		}
	})
	return true
}

func (c *crowd) work(a *agent, addrs []string) {
	do := func(r request) response {
		result := a.start(r).wait()
		switch result.Error {
		case "", unavailable, uncertain, condition, held, lost:
		default:
			c.t.Errorf("%s in the crowd: %s: %+v", a.name, r.Op, result)
			c.stopping.Store(true)
		}
		return result
	}
	pool := do(request{Op: "connect", Addrs: addrs}).ID
	for n := 0; !c.stopping.Load(); n++ {
		time.Sleep(crowdPause)
		hold := do(request{Op: "lock", On: pool, Name: crowdName, TTL: crowdTTL, Wait: 20_000})
		if hold.Error != "" {
			continue
		}
		if read := do(request{Op: "get", On: pool, Name: crowdName}); read.Error == "" {
			increment := fmt.Sprint(a.name, "/", n)
			write := do(request{Op: "set", On: pool, Name: crowdName, Value: incremented(read.Value, increment), Fence: hold.ID})
			c.record(a, increment, outcomeOf(write))
		}
		do(request{Op: "release", On: hold.ID})
	}
}

func (c *crowd) record(a *agent, increment string, o outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes[increment] = o
	if o == acknowledged {
		c.progress[a]++
	}
}

func (c *crowd) increments(a *agent) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.progress[a]
}

// awaitProgress waits until every agent has made another increment.
func (c *crowd) awaitProgress(agents []*agent) {
	var before []int
	for _, a := range agents {
		before = append(before, c.increments(a))
	}
	for i, a := range agents {
		if !poll(patience, func() bool { return c.increments(a) > before[i] || c.stopping.Load() }) {
			c.t.Fatalf("%s makes no progress in the crowd", a.name)
		}
	}
}

func (c *crowd) stop() {
	c.stopping.Store(true)
	c.running.Wait()
}

// check stops the crowd and checks the count.
func (c *crowd) check() {
	c.stop()
	versions := c.operator.versions(crowdName, c.since)
	if err := checkCounter(versions, c.outcomes); err != nil {
		c.t.Error(err)
	}
	c.t.Logf("the crowd counted to %d with %d writes; %d releases were delayed", len(versions), len(c.outcomes), c.releases.Load()/releasePeriod)
}
