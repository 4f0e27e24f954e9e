package raftgroup

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

const testRoundTrip = 20 * time.Millisecond

// inDistantCluster runs f with the leader of three voters that are testRoundTrip apart. The hosts learn
// of the distance only if known is set.
func inDistantCluster(t *testing.T, known bool, f func(*testing.T, *cluster, *node)) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		c.wires.set(func() { c.wires.delay, c.wires.reported = testRoundTrip/2, known })
		l := c.leader()
		for range 3 {
			l.propose("first")
		}
		time.Sleep(5 * testRoundTrip)
		f(t, c, l)
	})
}

// slowest starts n calls at an interval, and returns the longest time that one of them takes.
func slowest(t *testing.T, n int, interval time.Duration, call func(i int) error) time.Duration {
	var calls sync.WaitGroup
	took := make([]time.Duration, n)
	for i := range n {
		calls.Go(func() {
			began := time.Now()
			if err := call(i); err != nil {
				t.Error(err)
			}
			took[i] = time.Since(began)
		})
		time.Sleep(interval)
	}
	calls.Wait()
	return slices.Max(took)
}

func proposeNumber(l *node) func(int) error {
	return func(i int) error {
		_, _, err := l.group.Propose(fmt.Append(nil, i)).Wait(context.Background())
		return err
	}
}

func TestRoundTripsToADistantQuorumOverlap(t *testing.T) {
	const spacing = testRoundTrip / messagesPerRoundTrip
	for _, known := range []bool{true, false} {
		inDistantCluster(t, known, func(t *testing.T, c *cluster, l *node) {
			if got := l.group.ProposalSpacing(); known && got != spacing || !known && got != 0 {
				t.Errorf("distance known: %v; the spacing is %v", known, got)
			}
			write := slowest(t, 40, spacing+time.Microsecond, proposeNumber(l))
			read := slowest(t, 200, time.Millisecond, func(int) error { return l.group.ReadIndex(t.Context()) })
			for what, took := range map[string]time.Duration{"write": write, "read": read} {
				if overlapped := took <= testRoundTrip+spacing; overlapped != known {
					t.Errorf("distance known: %v; a %s took %v", known, what, took)
				}
			}
			c.caughtUp(l, c.nodes...)
		})
	}
}

// onAppend calls f before each append is sent, with a number that counts them.
func onAppend(c *cluster, f func(n int) error) {
	var mu sync.Mutex
	count := 0
	c.wires.set(func() {
		c.wires.before = func(_, _ string, request []byte) error {
			if request[0] != kindAppend {
				return nil
			}
			mu.Lock()
			count++
			n := count
			mu.Unlock()
			return f(n)
		}
	})
}

func TestLostAndOvertakenAppendsAreResent(t *testing.T) {
	inDistantCluster(t, true, func(t *testing.T, c *cluster, l *node) {
		onAppend(c, func(n int) error {
			switch n % 11 {
			case 3:
				return errCut
			case 7:
				time.Sleep(testRoundTrip / 2)
			}
			return nil
		})
		slowest(t, 100, 3*time.Millisecond, proposeNumber(l))
		c.caughtUp(l, c.nodes...)
		if n := len(l.machine.commands()); n != 103 {
			t.Errorf("%d commands were applied, want 103", n)
		}
	})
}

// An entry that was sent ahead commits only once a follower and the leader have stored it, also if Raft
// asks to send it together with one that they have.
func TestEntrySentAheadNeedsAQuorum(t *testing.T) {
	for name, block := range map[string]func(*cluster, *node) (unblock func()){
		"lost": func(c *cluster, _ *node) func() {
			onAppend(c, func(int) error { return errCut })
			return func() { onAppend(c, func(int) error { return nil }) }
		},
		"refused": func(c *cluster, l *node) func() {
			time.Sleep(testRoundTrip / 2) // The earlier entries arrive.
			for _, n := range c.others(l) {
				n.refusal.Store(&errTest)
			}
			return func() {
				for _, n := range c.nodes {
					n.refusal.Store(nil)
				}
			}
		},
		"not synced by the leader": func(_ *cluster, l *node) func() {
			gate := make(chan struct{})
			l.hang.Store(&gate)
			return func() { close(gate) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			inDistantCluster(t, true, func(t *testing.T, c *cluster, l *node) {
				l.group.Propose([]byte("in flight"))
				time.Sleep(time.Millisecond)
				stored := l.group.Propose([]byte("ahead and stored"))
				time.Sleep(time.Millisecond)
				unblock := block(c, l)
				blocked := l.group.Propose([]byte("ahead and blocked"))
				if _, _, err := stored.Wait(t.Context()); err != nil {
					t.Error(err)
				}
				time.Sleep(5 * testRoundTrip)
				if got := l.machine.commands(); len(got) != 5 {
					t.Errorf("applied %q", got)
				}
				unblock()
				if _, _, err := blocked.Wait(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestFlightsMatchOnlyTheirTermAndEntries(t *testing.T) {
	sent := raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 5, Entries: []*raft.Log{{Index: 6, Term: 2}, {Index: 7, Term: 2}}}
	for prev, want := range map[logPosition]int{{2, 4}: 0, {2, 5}: 1, {2, 6}: 1, {2, 7}: 0, {4, 5}: 0} {
		var table flightTable
		table.keep("b", []*flight{{req: sent}})
		if got := table.take("b", &raft.AppendEntriesRequest{Term: prev.term, PrevLogEntry: prev.index}); len(got) != want {
			t.Errorf("a request of term %d after entry %d joins %d flights, want %d", prev.term, prev.index, len(got), want)
		}
	}
}

// A deposed leader's log and commit index may be those of its successor.
func TestNothingOfALaterTermIsSentAhead(t *testing.T) {
	inDistantCluster(t, true, func(t *testing.T, c *cluster, l *node) {
		transport, end := l.group.instance.Load().transport, l.group.store.lastPosition()
		if err := l.group.TransferLeadership(t.Context(), c.others(l)[0].id); err != nil {
			t.Fatal(err)
		}
		next := c.leader(c.others(l)...)
		next.propose("later")
		c.caughtUp(next, l)
		req := raft.AppendEntriesRequest{Term: end.term, PrevLogTerm: end.term, PrevLogEntry: end.index - 2, LeaderCommitIndex: 1}
		if transport.extend(&req); lastOf(&req) != end || req.LeaderCommitIndex != 1 {
			t.Errorf("the request ends at %v with commit index %d, want %v and 1", lastOf(&req), req.LeaderCommitIndex, end)
		}
	})
}

// Splits and merges propose an entry to tell the followers of the previous one's commit.
func TestEntrySentAheadCarriesTheCommitIndex(t *testing.T) {
	inDistantCluster(t, true, func(t *testing.T, c *cluster, l *node) {
		first := l.group.Propose([]byte("split"))
		time.Sleep(testRoundTrip / 2)
		l.group.Propose([]byte("write"))
		time.Sleep(testRoundTrip / 4)
		l.group.Propose([]byte("write"))
		if _, _, err := first.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		l.group.Propose([]byte("empty"))
		time.Sleep(testRoundTrip/2 + time.Millisecond)
		if !slices.ContainsFunc(c.others(l), func(n *node) bool { return slices.Contains(n.machine.commands(), "split") }) {
			t.Error("no follower has applied the committed entry")
		}
	})
}

func TestMessagesToASilentPeerAreLimited(t *testing.T) {
	inDistantCluster(t, true, func(t *testing.T, c *cluster, l *node) {
		c.wires.isolate(l.id, true)
		c.wires.set(func() { clear(c.wires.calls) })
		ctx, cancel := context.WithTimeout(t.Context(), 10*testRoundTrip)
		defer cancel()
		slowest(t, 100, 2*time.Millisecond, func(int) error {
			l.group.Propose([]byte("x"))
			_ = l.group.ReadIndex(ctx)
			return nil
		})
		c.wires.set(func() {
			for _, kind := range []byte{kindAppend, kindConfirm} {
				if n := c.wires.calls[kind]; n <= 2 || n > 2*InFlightMax {
					t.Errorf("%d messages of kind %d to two peers, limit %d each", n, kind, InFlightMax)
				}
			}
		})
	})
}
