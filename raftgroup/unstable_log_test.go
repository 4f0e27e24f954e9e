package raftgroup

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// blockLog blocks a node's log writes until the returned function is called.
func (n *node) blockLog() (heal func()) {
	gate := make(chan struct{})
	n.hang.Store(&gate)
	return sync.OnceFunc(func() {
		n.hang.Store(nil)
		close(gate)
	})
}

// ended returns a function that reports whether a proposal has completed, and a pointer to its
// error.
func ended(p Proposal) (func() bool, *error) {
	done, result := make(chan struct{}), new(error)
	go func() {
		defer close(done)
		_, _, *result = p.Wait(context.Background())
	}()
	return func() bool {
		select {
		case <-done:
			return true
		default:
			return false
		}
	}, result
}

// Followers write concurrently with the leader, but nothing commits before it is durable on the
// leader.
func TestFollowersWriteWhileTheLeaderDoes(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("before")
		before := l.group.Status()
		heal := l.blockLog()
		defer heal()
		over, err := ended(l.group.Propose([]byte("slow")))
		for _, f := range c.others(l) {
			c.until("followers have it", func() bool { return f.group.Status().Last > before.Last })
		}
		time.Sleep(time.Second) // virtual time; the followers have responded
		if over() || l.group.Status().Commit != before.Commit {
			t.Fatal("committed while the leader's disk did not have it:", l.group.Status())
		}
		heal()
		c.until("it has ended", over)
		if *err != nil {
			t.Fatal(*err)
		}
		if !l.group.Status().Leader {
			t.Fatal("it has lost the leadership")
		}
	})
}

// A single voter commits alone, so it commits only durable entries.
func TestSingleVoterWaitsForItsDisk(t *testing.T) {
	inCluster(t, 1, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		before := l.group.Status().Commit
		heal := l.blockLog()
		defer heal()
		over, _ := ended(l.group.Propose([]byte("slow")))
		synctest.Wait()
		if over() || l.group.Status().Commit != before {
			t.Fatal("committed before it was on the only disk")
		}
		heal()
		c.until("it has ended", over)
	})
}

// The entry that makes the leader the only voter commits everything before it, which must be
// durable by then.
func TestRemovingTheOtherVoterWaitsForTheDisk(t *testing.T) {
	inCluster(t, 2, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("before")
		other := c.others(l)[0]
		c.wires.isolate(other.id, true)
		before := l.group.Status()
		heal := l.blockLog()
		defer heal()
		over, _ := ended(l.group.Propose([]byte("slow")))
		synctest.Wait()
		removed := make(chan error, 1)
		go func() { removed <- l.group.Remove(context.Background(), other.id) }()
		synctest.Wait()
		if over() || l.group.Status().Commit != before.Commit {
			t.Fatal("committed while the leader's disk did not have it:", l.group.Status())
		}
		heal()
		c.until("it has ended", over)
		if err := <-removed; err != nil {
			t.Fatal(err)
		}
	})
}

// The leader's disk rejects an entry that the followers have. The leader restarts without it, and
// all replicas converge.
func TestLeaderRestartsAfterFailedWrite(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.leader()
		old.propose("before")
		last := old.group.Status().Last
		heal := old.blockLog()
		defer heal()
		over, err := ended(old.group.Propose([]byte("refused")))
		for _, f := range c.others(old) {
			c.until("followers have it", func() bool { return f.group.Status().Last > last })
		}
		instance := old.group.instance.Load()
		full := errors.New("no space")
		old.refusal.Store(&full)
		heal()
		c.until("it has ended", over)
		if !errors.Is(*err, ErrUncertain) {
			t.Fatal(*err)
		}
		c.until("the replica restarts", func() bool { i := old.group.instance.Load(); return i != nil && i != instance })
		if got := old.group.Status().Last; got > last {
			t.Fatal("the replica still acknowledges entries that it lacks:", got)
		}
		old.refusal.Store(nil)
		next := c.leader()
		next.propose("after")
		c.caughtUp(next, c.nodes...)
		if got := next.machine.commands(); !slices.Equal(got, []string{"before", "refused", "after"}) && !slices.Equal(got, []string{"before", "after"}) {
			t.Fatal(got)
		}
	})
}

// heldLog is an in-memory log store whose appends complete when the test releases them.
type heldLog struct {
	*raft.InmemStore
	held []func(error)
}

func (h *heldLog) SetAll(values map[string][]byte, numbers map[string]uint64) error {
	return setEach(h, values, numbers)
}

func (h *heldLog) Append(entries []*raft.Log, ended func(error)) error {
	h.held = append(h.held, func(err error) {
		if err == nil {
			err = h.StoreLogs(entries)
		}
		ended(err)
	})
	return nil
}

func entries(from, to uint64) (all []*raft.Log) {
	for i := from; i <= to; i++ {
		all = append(all, &raft.Log{Index: i, Term: 3, Type: raft.LogCommand, Data: []byte{byte(i)}})
	}
	return all
}

func newHeldLog() (*heldLog, *groupLog, *bool) {
	held, parallel := &heldLog{InmemStore: raft.NewInmemStore()}, true
	l := &groupLog{LogStore: held, voters: &voters{}}
	l.onLost = func(*instance) {}
	l.asyncAppender = func([]*raft.Log) *instance {
		if parallel {
			return &instance{}
		}
		return nil
	}
	return held, l, &parallel
}

// Unstable entries are readable like stored ones, and move to the store when they are durable.
func TestUnstableLogIsReadable(t *testing.T) {
	held, l, _ := newHeldLog()
	want := func(first, last uint64) {
		t.Helper()
		f, z, err := l.bounds()
		if err != nil || f != first || z != last {
			t.Fatal(f, z, err)
		}
		for i := first; i <= last; i++ {
			var e raft.Log
			if err := l.GetLog(i, &e); err != nil || e.Index != i || e.Data[0] != byte(i) {
				t.Fatal(i, e, err)
			}
		}
		var e raft.Log
		if err := l.GetLog(last+1, &e); !errors.Is(err, raft.ErrLogNotFound) {
			t.Fatal(err)
		}
	}
	for _, batch := range [][]*raft.Log{entries(1, 2), entries(3, 3), entries(4, 6)} {
		if err := l.StoreLogs(batch); err != nil {
			t.Fatal(err)
		}
	}
	want(1, 6)
	for _, end := range held.held {
		end(nil)
		want(1, 6)
	}
	if len(l.unstable.entries) != 0 || l.unstable.calls != 0 {
		t.Fatal("the unstable log keeps", l.unstable.entries)
	}
}

// Every other write waits until the unstable log is durable.
func TestOtherWritesWaitForUnstableLog(t *testing.T) {
	votesOf := func(l *groupLog) *voteStore { return &voteStore{keys: l.LogStore.(LogStore), unstable: &l.unstable} }
	for name, write := range map[string]func(*groupLog) error{
		"term":    func(l *groupLog) error { return votesOf(l).SetUint64([]byte(keyCurrentTerm), 4) },
		"vote":    func(l *groupLog) error { return votesOf(l).Set([]byte(keyLastVoteFor), []byte("b")) },
		"entries": func(l *groupLog) error { return l.StoreLogs(entries(3, 3)) },
		"removal": func(l *groupLog) error { return l.DeleteRange(2, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				held, l, parallel := newHeldLog()
				if err := errors.Join(l.StoreLogs(entries(1, 1)), l.StoreLogs(entries(2, 2))); err != nil {
					t.Fatal(err)
				}
				*parallel = false
				done := make(chan error, 1)
				go func() { done <- write(l) }()
				for _, end := range held.held {
					synctest.Wait()
					select {
					case <-done:
						t.Fatal("it did not wait")
					default:
					}
					end(nil)
				}
				if err := <-done; err != nil {
					t.Fatal(err)
				}
			})
		})
	}
}

// After a lost entry, appends fail until the replica restarts. Waits for earlier entries succeed.
func TestLostUnstableEntries(t *testing.T) {
	held, l, _ := newHeldLog()
	lost := 0
	l.onLost = func(*instance) {
		if lost++; lost == 1 && l.unstable.lost != nil {
			t.Error("waiters were woken before onLost")
		}
	}
	if err := errors.Join(l.StoreLogs(entries(1, 1)), l.StoreLogs(entries(2, 2)), l.StoreLogs(entries(3, 3))); err != nil {
		t.Fatal(err)
	}
	full := errors.New("no space")
	held.held[0](nil)
	held.held[1](full)
	if err := l.unstable.await(t.Context(), 1); err != nil || lost != 1 {
		t.Fatal(err, lost)
	}
	for what, err := range map[string]error{"wait": l.unstable.await(t.Context(), 2), "append": l.StoreLogs(entries(4, 4)), "removal": l.DeleteRange(3, 3)} {
		if !errors.Is(err, full) {
			t.Error(what, err)
		}
	}
	held.held[2](full)
	l.unstable.reset()
	if _, last, err := l.bounds(); err != nil || last != 1 {
		t.Fatal(last, err)
	}
	if err := l.StoreLogs(entries(2, 2)); err != nil {
		t.Fatal(err)
	}
}

// Once an entry is lost, the replica sends nothing, not even responses that Raft has already
// produced.
func TestAbortedInstanceIsDisconnected(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		inst := l.group.instance.Load()
		inst.abort()
		if inst.transport.ctx.Err() == nil {
			t.Fatal("the replica still sends messages")
		}
		for range 100 {
			in := newInbound(context.Background(), nil)
			in.answer <- raft.RPCResponse{Response: &raft.AppendEntriesResponse{Success: true}}
			if r := inst.transport.wait(in); r.Error == nil {
				t.Fatal("an answer got out")
			}
		}
		c.leader()
	})
}

// An entry is not durable if an earlier one was lost, even if its own write succeeded.
func TestEntryAfterALostOneIsLost(t *testing.T) {
	var u unstableLog
	if err := errors.Join(u.add(entries(1, 1)), u.add(entries(2, 2))); err != nil {
		t.Fatal(err)
	}
	u.end(1, errTest)
	u.end(1, nil)
	if err := u.await(t.Context(), 1); !errors.Is(err, errTest) {
		t.Errorf("the wait for the lost entry returns %v", err)
	}
}
