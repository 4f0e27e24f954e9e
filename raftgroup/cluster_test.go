package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/raftgroup/wal"
)

// node is one node of a test cluster. Its state machine and its log survive a stop.
type node struct {
	c         *cluster
	id        string
	dir       string
	machine   *memoryMachine
	log       *wal.Log
	host      *Host
	group     *Group
	events    []string // leadership changes in order; guarded by mu
	mu        sync.Mutex
	inside    atomic.Int32
	faults    atomic.Int32
	slow      atomic.Pointer[chan struct{}] // OnLeader waits for it
	writeTime atomic.Int64                  // the time.Duration of a write of entries to the log
	hang      atomic.Pointer[chan struct{}] // writes of entries to the log wait for it
	refusal   atomic.Pointer[error]         // error that log writes return
	onTerm    atomic.Pointer[func(uint64)]  // called before a term is stored
	keyTime   atomic.Int64                  // the time.Duration of a write of a term or vote
	keys      *crashingKeys                 // wraps the log from the next start on; may be nil
	tune      func(*GroupConfig)            // may be nil
	piggyback Piggyback
	logged    logtest.Buffer
}

type cluster struct {
	t      *testing.T
	wires  *testNetwork
	nodes  []*node
	timing Timing
	peers  []Peer
	rate   int64 // SnapshotBytesPerSec of nodes that are started
	// rewound is set if a node has lost entries. In all other tests, a report of that is a false alarm.
	rewound bool
}

// inCluster runs f in a synctest bubble with the given numbers of voters and of nodes that are not
// members yet.
func inCluster(t *testing.T, voters, others int, timing Timing, f func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, wires: newWires(), timing: timing}
		for i := range voters + others {
			id := string(rune('a' + i))
			c.nodes = append(c.nodes, &node{c: c, id: id, dir: disktest.Dir(t), machine: &memoryMachine{}})
			if i < voters {
				c.peers = append(c.peers, Peer{ID: id, Addr: id, Voter: true})
			}
		}
		for _, n := range c.nodes {
			n.start()
		}
		defer func() {
			for _, n := range c.nodes {
				n.stop()
				if !c.rewound && (n.lossWarnings() > 0 || strings.Contains(n.logged.String(), ErrDiverged.Error())) {
					t.Errorf("%s has reported lost entries in a healthy group", n.id)
				}
			}
		}()
		f(t, c)
	})
}

func (n *node) start() {
	n.c.t.Helper()
	var err error
	if n.log, err = wal.Open(wal.Options{Dir: filepath.Join(n.dir, "wal"), Logger: zerolog.Nop(), SegmentBytes: 1 << 20}); err != nil {
		n.c.t.Fatal(err)
	}
	n.host = NewHost(HostConfig{NodeID: n.id, Network: testEndpoint{n.c.wires, n.id}, Timing: n.c.timing, SnapshotBytesPerSec: n.c.rate, Piggyback: n.piggyback,
		Logger:  zerolog.New(io.MultiWriter(zerolog.NewTestWriter(n.c.t), &n.logged)).With().Str("node", n.id).Logger(),
		Logs:    n.logStore,
		OnFault: func(uint32, error) { n.faults.Add(1) }})
	var bootstrap []Peer
	if slices.ContainsFunc(n.c.peers, func(p Peer) bool { return p.ID == n.id }) {
		bootstrap = n.c.peers
	}
	cfg := GroupConfig{ID: 7, Machine: n.machine, Dir: filepath.Join(n.dir, "group"), Bootstrap: bootstrap,
		OnLeader:   func(term uint64) { n.event(fmt.Sprint("lead ", term)) },
		OnFollower: func() { n.event("follow") }}
	if n.tune != nil {
		n.tune(&cfg)
	}
	n.group, err = n.host.Open(cfg)
	if err != nil {
		n.c.t.Fatal(err)
	}
}

func (n *node) logStore(group uint32) LogStore {
	if n.keys != nil {
		n.keys.LogStore = n.log.Group(group)
		return n.keys
	}
	return &faultyLog{LogStore: n.log.Group(group), n: n}
}

// faultyLog is a log whose entry writes block on node.hang and fail with node.refusal.
type faultyLog struct {
	LogStore
	n    *node
	mu   sync.Mutex
	last chan struct{} // closed when the latest Append has ended; nil: there was none
}

func (h *faultyLog) StoreLogs(entries []*raft.Log) error {
	time.Sleep(time.Duration(h.n.writeTime.Load()))
	if gate := h.n.hang.Load(); gate != nil {
		<-*gate
	}
	if err := h.n.refusal.Load(); err != nil {
		return *err
	}
	return h.LogStore.StoreLogs(entries)
}

func (h *faultyLog) SetUint64(key []byte, n uint64) error {
	return h.SetAll(nil, map[string]uint64{string(key): n})
}

func (h *faultyLog) SetAll(values map[string][]byte, numbers map[string]uint64) error {
	if f, term := h.n.onTerm.Load(), numbers[keyCurrentTerm]; f != nil && term != 0 {
		(*f)(term)
	}
	time.Sleep(time.Duration(h.n.keyTime.Load()))
	return h.LogStore.SetAll(values, numbers)
}

// Append, unlike that of the real log, does not order other writes after it.
func (h *faultyLog) Append(entries []*raft.Log, ended func(error)) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	before, done := h.last, make(chan struct{})
	h.last = done
	go func() {
		defer close(done)
		if before != nil {
			<-before
		}
		ended(h.StoreLogs(entries))
	}()
	return nil
}

func (n *node) event(what string) {
	if n.inside.Add(1) != 1 {
		n.c.t.Error("callbacks run at the same time")
	}
	defer n.inside.Add(-1)
	n.mu.Lock()
	n.events = append(n.events, what)
	n.mu.Unlock()
	if gate := n.slow.Load(); gate != nil && what != "follow" {
		<-*gate
	}
}

func (n *node) stop() {
	if n.host == nil {
		return
	}
	n.c.wires.set(func() { delete(n.c.wires.handlers, n.id) })
	if err := n.host.Close(); err != nil {
		n.c.t.Error(err)
	}
	if err := n.log.Close(); err != nil {
		n.c.t.Error(err)
	}
	n.host = nil
}

// recreate destroys and recreates the replica of a node that was removed from the group.
func (n *node) recreate() {
	n.c.t.Helper()
	if err := errors.Join(n.group.Close(), Destroy(n.log.Group(7), filepath.Join(n.dir, "group"))); err != nil {
		n.c.t.Fatal(err)
	}
	n.stop()
	n.machine, n.c.peers = &memoryMachine{}, nil
	n.start()
}

// backUp copies the node's files and state. The result stops the node and puts the copy back.
func (n *node) backUp() (rewind func()) {
	n.c.t.Helper()
	n.stop()
	dir, state := disktest.Dir(n.c.t), n.machine.state.clone()
	if err := os.CopyFS(dir, os.DirFS(n.dir)); err != nil {
		n.c.t.Fatal(err)
	}
	n.start()
	return func() {
		n.stop()
		n.dir, n.machine, n.c.rewound = dir, &memoryMachine{state: state}, true
	}
}

func (n *node) lossWarnings() int { return strings.Count(n.logged.String(), "has lost log entries") }

// until waits for a condition, in virtual time.
func (c *cluster) until(what string, condition func() bool) {
	c.t.Helper()
	for range 60000 {
		if condition() {
			return
		}
		time.Sleep(5 * time.Millisecond)
	}
	c.t.Fatalf("never happened: %s", what)
}

// leader waits for a ready leader among nodes, all if none are given.
func (c *cluster) leader(among ...*node) (found *node) {
	c.t.Helper()
	if len(among) == 0 {
		among = c.nodes
	}
	c.until("a ready leader", func() bool {
		for _, n := range among {
			if n.host != nil && n.group.Status().Ready {
				found = n
				return true
			}
		}
		return false
	})
	return found
}

func (c *cluster) others(n *node) (others []*node) {
	for _, o := range c.nodes {
		if o != n {
			others = append(others, o)
		}
	}
	return others
}

func (n *node) propose(data string) {
	n.c.t.Helper()
	if _, _, err := n.group.Propose([]byte(data)).Wait(context.Background()); err != nil {
		n.c.t.Fatal(err)
	}
}

// caughtUp waits until nodes have applied everything that the leader has.
func (c *cluster) caughtUp(leader *node, nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		c.until(n.id+" has caught up", func() bool {
			if f := n.group.failure(); f != nil {
				c.t.Fatal(n.id, f)
			}
			return slices.Equal(n.machine.commands(), leader.machine.commands())
		})
	}
}

func TestClusterReplicatesAndReads(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		for i := range 20 {
			l.propose(fmt.Sprint(i))
			if err := l.group.ReadIndex(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.caughtUp(l, c.nodes...)
		for _, n := range c.others(l) {
			if err := n.group.ReadIndex(t.Context()); !errors.Is(err, ErrNotLeader) {
				t.Fatal(err)
			}
			if _, _, err := n.group.Propose([]byte("x")).Wait(t.Context()); !errors.Is(err, ErrNotProposed) {
				t.Fatal(err)
			}
			if id, addr := n.group.Leader(); id != l.id || addr != l.id {
				t.Fatal(id, addr)
			}
		}
	})
}

func TestDeposedLeaderDoesNotRead(t *testing.T) {
	// The long lease keeps the old leader believing that it leads.
	inCluster(t, 3, 0, Timing{HeartbeatTimeout: 2 * time.Minute, ElectionTimeout: 2 * time.Minute, LeaseTimeout: 2 * time.Minute}, func(t *testing.T, c *cluster) {
		old := c.leader()
		old.propose("before")
		rest := c.others(old)
		c.caughtUp(old, rest...)
		if err := old.group.TransferLeadership(t.Context(), old.id); err != nil {
			t.Fatal(err)
		}
		c.wires.isolate(old.id, true)
		// Simulate an election timeout.
		if _, err := rest[0].host.mux.HandleCall(t.Context(), encodeRequest(putRequest(nil, kindTimeoutNow, 7), &transferRequest{*timeoutNow(old), old.group.Term()})); err != nil {
			t.Fatal(err)
		}
		next := c.leader(rest...)
		next.propose("after")
		if !old.group.Status().Leader {
			t.Fatal("the old leader has noticed; the test is vacuous")
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := old.group.ReadIndex(ctx); !errors.Is(err, ErrNotLeader) {
			t.Fatal("a deposed leader's read ended with", err)
		}
		// Only a voter in the leader's own term replaces the probe, and it can no longer confirm that term.
		term := old.group.KnownTerm()
		if err := old.group.ReadIndexWith(ctx, next.id, term); err != nil || next.group.ConfirmsTerm(term) {
			t.Errorf("with a voter of term %d: %v, and the voter is in term %d", term, err, next.group.KnownTerm())
		}
		for voter, term := range map[string]uint64{next.id: next.group.KnownTerm(), old.id: term, "no member": term} {
			if err := old.group.ReadIndexWith(ctx, voter, term); !errors.Is(err, ErrNotLeader) {
				t.Errorf("with %s in term %d, a deposed leader's read ended with %v", voter, term, err)
			}
		}
		// The read also fails when its term queries get through before any other message of the new
		// term.
		c.wires.set(func() {
			c.wires.before = func(from, to string, request []byte) error {
				if request[0] != kindConfirm {
					return errCut
				}
				return nil
			}
		})
		c.wires.isolate(old.id, false)
		if err := old.group.ReadIndex(ctx); !errors.Is(err, ErrNotLeader) {
			t.Fatal("a deposed leader's read ended with", err)
		}
		c.wires.set(func() { c.wires.before = nil })
	})
}

// A leader with a hung disk can step down, and follows once the disk recovers. Its pending proposal
// still gets an outcome.
func TestLeaderWithAHungDiskStepsDown(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.leader()
		old.propose("before")
		gate := make(chan struct{})
		old.hang.Store(&gate)
		stuck := old.group.Propose([]byte("stuck"))
		time.Sleep(time.Second)
		if s := old.group.Status(); s.Last <= s.Commit {
			t.Fatalf("the status shows no pending entry: %+v", s)
		}
		old.group.StepDown()
		next := c.leader(c.others(old)...)
		next.propose("after")
		if id, _ := old.group.Leader(); id != next.id {
			t.Errorf("the old leader follows %q, want %q", id, next.id)
		}
		old.hang.Store(nil)
		close(gate)
		if _, _, err := stuck.Wait(t.Context()); !errors.Is(err, ErrUncertain) {
			t.Fatal(err)
		}
		next.propose("healed")
		c.caughtUp(next, c.nodes...)
		got := next.machine.commands()
		if len(got) == 4 && got[1] == "stuck" { // The followers stored it before the old leader did.
			got = slices.Delete(got, 1, 2)
		}
		if !slices.Equal(got, []string{"before", "after", "healed"}) {
			t.Fatal(got)
		}
	})
}

func TestIsolatedLeaderIsReplacedAndComesBack(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.leader()
		old.propose("before")
		c.wires.isolate(old.id, true)
		lost := old.group.Propose([]byte("lost"))
		next := c.leader(c.others(old)...)
		next.propose("after")
		if _, _, err := lost.Wait(t.Context()); !errors.Is(err, ErrUncertain) {
			t.Fatal(err)
		}
		c.wires.isolate(old.id, false)
		next.propose("healed")
		c.caughtUp(next, c.nodes...)
		got := next.machine.commands()
		if len(got) == 4 && got[1] == "stuck" { // The followers stored it before the old leader did.
			got = slices.Delete(got, 1, 2)
		}
		if !slices.Equal(got, []string{"before", "after", "healed"}) {
			t.Fatal(got)
		}
		old.mu.Lock()
		defer old.mu.Unlock()
		if len(old.events) != 2 || old.events[1] != "follow" {
			t.Fatal(old.events)
		}
	})
}

func TestSlowOnLeaderIsFollowedByOnFollower(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.leader()
		gate := make(chan struct{})
		release := sync.OnceFunc(func() { close(gate) })
		defer release()
		for _, n := range c.others(old) {
			n.slow.Store(&gate)
		}
		c.wires.isolate(old.id, true)
		next := c.leader(c.others(old)...)
		c.wires.isolate(old.id, false)
		next.propose("x")
		c.caughtUp(next, old)
		if err := next.group.TransferLeadership(t.Context(), old.id); err != nil {
			t.Fatal(err)
		}
		c.until("the first leads again", func() bool { return old.group.Status().Ready && !next.group.Status().Leader })
		if err := next.group.ReadIndex(t.Context()); !errors.Is(err, ErrNotLeader) {
			t.Fatal(err)
		}
		release()
		c.until("OnFollower is called", func() bool {
			next.mu.Lock()
			defer next.mu.Unlock()
			return len(next.events) == 2 && next.events[1] == "follow"
		})
	})
}

func TestRestartOfEveryNode(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		for round := range 4 {
			l := c.leader()
			for i := range 10 {
				l.propose(fmt.Sprint(round, i))
			}
			for _, n := range c.nodes {
				n.stop()
			}
			for _, n := range c.nodes {
				n.start()
			}
		}
		l := c.leader()
		if n := len(l.machine.commands()); n != 40 {
			t.Fatal(n)
		}
		c.caughtUp(l, c.nodes...)
	})
}

func votersOf(peers []Peer) (n int) {
	for _, p := range peers {
		if p.Voter {
			n++
		}
	}
	return n
}

func TestSnapshotReachesAStaleAndAnEmptyNode(t *testing.T) {
	inCluster(t, 3, 1, Timing{TrailingLogs: 5}, func(t *testing.T, c *cluster) {
		l := c.leader(c.nodes[:3]...)
		for i := range 10 {
			l.propose(fmt.Sprint(i))
		}
		stale := c.others(l)[0]
		c.caughtUp(l, c.nodes[:3]...)
		stale.stop()
		for i := range 50 {
			l.propose(fmt.Sprint(10 + i))
		}
		if err := l.group.Compact(); err != nil {
			t.Fatal(err)
		}
		l.propose("behind the marker")
		stale.start()
		c.caughtUp(l, stale)
		empty := c.nodes[3]
		if err := l.group.AddNonvoter(t.Context(), Peer{ID: empty.id, Addr: empty.id}); err != nil {
			t.Fatal(err)
		}
		c.caughtUp(l, empty)
		if err := l.group.AddVoter(t.Context(), Peer{ID: empty.id, Addr: empty.id}); err != nil {
			t.Fatal(err)
		}
		for _, n := range []*node{stale, empty} {
			if len(n.machine.restores) != 1 {
				t.Fatalf("%s restored %v", n.id, n.machine.restores)
			}
			n.stop()
			n.machine.cutPower()
			n.start()
		}
		l = c.leader()
		l.propose("in the end")
		c.caughtUp(l, c.nodes...)
		if peers := l.group.Status().Peers; len(peers) != 4 {
			t.Fatal(peers)
		}
		if err := l.group.ReadIndex(t.Context()); err != nil {
			t.Fatal(err)
		}
		other := c.others(l)[0]
		if err := l.group.Demote(t.Context(), other.id); err != nil || votersOf(l.group.Status().Peers) != 3 {
			t.Fatal(err, l.group.Status().Peers)
		}
		if err := l.group.Remove(t.Context(), stale.id); err != nil && stale != l {
			t.Fatal(err)
		}
	})
}

func TestSnapshotStreamMayBeAheadOfItsMetadata(t *testing.T) {
	inCluster(t, 2, 1, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
		l := c.leader(c.nodes[:2]...)
		for i := range 30 {
			l.propose(fmt.Sprint(i))
		}
		if err := l.group.Compact(); err != nil {
			t.Fatal(err)
		}
		for i := range 30 {
			l.propose(fmt.Sprint(30 + i))
		}
		var once sync.Once
		l.machine.set(func() {
			l.machine.streaming = func() { // Take a second snapshot while the first is streamed.
				once.Do(func() {
					if err := l.group.Compact(); err != nil {
						t.Error(err)
					}
				})
			}
		})
		empty := c.nodes[2]
		if err := l.group.AddNonvoter(t.Context(), Peer{ID: empty.id, Addr: empty.id}); err != nil {
			t.Fatal(err)
		}
		c.caughtUp(l, empty)
		l.propose("in the end")
		c.caughtUp(l, c.nodes...)
		if empty.machine.applies > 5 {
			t.Fatalf("%d commands were applied that the stream had", empty.machine.applies)
		}
	})
}

func TestTransferLeadership(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		to := c.others(l)[0]
		if err := l.group.TransferLeadership(t.Context(), to.id); err != nil {
			t.Fatal(err)
		}
		c.until("the other leads", func() bool { return to.group.Status().Ready })
		if err := to.group.TransferLeadership(t.Context(), "nobody"); err == nil {
			t.Fatal("transferred to an unknown member")
		}
	})
}

// A leader repeatedly tries to transfer to an unreachable voter and then loses leadership. No
// goroutine may block forever, which would fail the bubble.
func TestTransferToUnreachableVoter(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		to := c.others(l)[0]
		heal := make(chan struct{})
		var alone atomic.Bool
		c.wires.set(func() {
			c.wires.before = func(from, dst string, request []byte) error {
				if dst == to.id && request[0] == kindAppend {
					<-heal
				}
				if from == l.id && alone.Load() {
					return errCut
				}
				return nil
			}
		})
		l.propose("it has not got this")
		for range 5 {
			if err := l.group.TransferLeadership(t.Context(), to.id); err == nil {
				t.Fatal("transferred")
			}
			time.Sleep(time.Second)
		}
		alone.Store(true)
		c.until("it leads no longer", func() bool { return !l.group.Status().Ready })
		c.wires.set(func() { c.wires.before = nil })
		close(heal)
		c.leader().propose("in the end")
	})
}

// A call that never returns keeps the transfer in progress forever, as in hashicorp/raft#696.
func TestTransferThatDoesNotEndRestartsTheReplica(t *testing.T) {
	inCluster(t, 3, 0, Timing{HeartbeatTimeout: 300 * time.Millisecond, ElectionTimeout: 300 * time.Millisecond}, func(t *testing.T, c *cluster) {
		l := c.leader()
		first := l.group.instance.Load()
		c.wires.set(func() {
			c.wires.before = func(_, _ string, request []byte) error {
				if request[0] == kindTimeoutNow {
					<-first.ctx.Done()
					return errCut
				}
				return nil
			}
		})
		if err := l.group.TransferLeadership(t.Context(), c.others(l)[0].id); err == nil {
			t.Fatal("transferred")
		}
		c.until("the replica was restarted", func() bool {
			_, _, err := l.group.Propose([]byte("x")).Wait(t.Context())
			if err != nil && !errors.Is(err, ErrNotProposed) {
				t.Fatal(err)
			}
			inst := l.group.instance.Load()
			return inst != nil && inst != first
		})
		c.wires.set(func() { c.wires.before = nil })
		c.leader().propose("in the end")
	})
}

func TestLateTransferDeposesNoLeader(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		first := c.leader()
		second := c.others(first)[0]
		sent := make(chan []byte, 2)
		c.wires.set(func() {
			c.wires.before = func(_, _ string, request []byte) error {
				if request[0] == kindTimeoutNow {
					sent <- slices.Clone(request)
				}
				return nil
			}
		})
		for _, to := range []*node{second, first} {
			if err := c.leader().group.TransferLeadership(t.Context(), to.id); err != nil {
				t.Fatal(err)
			}
			c.until("the transfer has ended", func() bool { return to.group.Status().Ready })
		}
		c.caughtUp(first, second)
		term := first.group.Term()
		for _, to := range []*node{second, first} {
			if _, err := to.host.mux.HandleCall(t.Context(), <-sent); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		if s := first.group.Status(); !s.Ready || s.Term != term {
			t.Errorf("the leader of term %d has the status %+v", term, s)
		}
	})
}

// Two failed transfers that are minutes apart, with no writes in between, do not count as one stuck
// transfer.
func TestTransfersFarApart(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		first := l.group.instance.Load()
		c.wires.set(func() {
			c.wires.before = func(_, _ string, request []byte) error {
				if request[0] == kindTimeoutNow {
					time.Sleep(200 * time.Millisecond)
					return errCut
				}
				return nil
			}
		})
		for range 2 {
			failed := make(chan error, 1)
			go func() { failed <- l.group.TransferLeadership(t.Context(), c.others(l)[0].id) }()
			time.Sleep(100 * time.Millisecond)
			if _, _, err := l.group.Propose([]byte("x")).Wait(t.Context()); !errors.Is(err, ErrNotProposed) {
				t.Fatal("nothing was refused; the test is vacuous:", err)
			}
			if err := <-failed; err == nil || l.group.instance.Load() != first {
				t.Fatal("the replica was started again:", err)
			}
			time.Sleep(2 * TransferPause)
		}
	})
}

func TestReadsShareBatches(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("x")
		before := c.wires.sent(kindConfirm)
		var wg sync.WaitGroup
		for range 1000 {
			wg.Go(func() {
				if err := l.group.ReadIndex(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if n := c.wires.sent(kindConfirm) - before; n > 8 {
			t.Fatalf("%d messages for 1000 reads at once", n)
		}
	})
}

// One of the two other voters confirms reads while it responds promptly. Then the other one takes
// over.
func TestReadsProbeOnlyAQuorum(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("x")
		read := func() (messages int, took time.Duration) {
			before, start := c.wires.sent(kindConfirm), time.Now()
			if err := l.group.ReadIndex(t.Context()); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			return c.wires.sent(kindConfirm) - before, time.Since(start)
		}
		if n, _ := read(); n != 1 {
			t.Fatalf("%d messages for a read", n)
		}
		for _, silent := range c.others(l) {
			c.wires.isolate(silent.id, true)
			if _, took := read(); took > 2*promptTime { // virtual time
				t.Fatalf("%v when one does not answer", took)
			}
			if n, took := read(); n != 1 || took >= promptTime {
				t.Fatalf("%d messages and %v when it is known that one does not answer", n, took)
			}
			c.wires.isolate(silent.id, false)
			time.Sleep(5 * time.Second)
		}
	})
}

// A candidate receives the old leader's heartbeat while it votes for another replica. It must keep
// the term of its vote, or it would acknowledge the old leader's entries. The same holds if it
// starts campaigning while Raft handles the heartbeat.
func TestHeartbeatDoesNotLowerTerm(t *testing.T) {
	for name, meanwhile := range map[string]bool{"candidate": false, "candidate meanwhile": true} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) { testHeartbeatAndVote(t, c, meanwhile) })
		})
	}
}

func testHeartbeatAndVote(t *testing.T, c *cluster, meanwhile bool) {
	old := c.leader()
	old.propose("first")
	c.caughtUp(old, c.nodes...)
	voter, next, term := c.others(old)[0], c.others(old)[1], old.group.Term()
	inst := voter.group.instance.Load()
	stands := func() {
		c.wires.isolate(voter.id, true)
		c.until("it stands for election", func() bool { return inst.raft.State() == raft.Candidate })
	}
	goOn := make(chan struct{})
	slowly := func(n uint64) {
		if n == term { // the heartbeat's
			<-goOn
		}
	}
	if !meanwhile {
		stands()
		voter.onTerm.Store(&slowly)
		c.wires.isolate(voter.id, false)
		time.Sleep(200 * time.Millisecond)
		c.wires.isolate(voter.id, true)
	} else {
		handle, heard, stood := *inst.transport.heartbeat.Load(), make(chan struct{}), make(chan struct{})
		once := sync.OnceFunc(func() { close(heard); <-stood })
		inst.transport.SetHeartbeatHandler(func(rpc raft.RPC) { once(); handle(rpc) })
		<-heard
		stands()
		voter.onTerm.Store(&slowly)
		close(stood)
		synctest.Wait()
	}
	voted := make(chan bool, 1)
	go func() { voted <- voter.vote(next, term+1, term, 100) }()
	synctest.Wait()
	voter.onTerm.Store(nil)
	close(goOn)
	if !<-voted {
		t.Fatal("it has not voted; the test is vacuous")
	}
	synctest.Wait()
	if now := voter.group.Term(); now <= term || voter.group.ConfirmsTerm(term) {
		t.Errorf("it has voted in term %d, and is in term %d", term+1, now)
	}
}

// Two of five voters are no quorum, so the leader must still reach another one.
func TestOneVoterOfFiveDoesNotConfirmARead(t *testing.T) {
	inCluster(t, 5, 0, Timing{}, func(t *testing.T, c *cluster) {
		leader := c.leader()
		leader.propose("before")
		c.wires.isolate(leader.id, true)
		defer c.wires.isolate(leader.id, false)
		err := leader.group.ReadIndexWith(t.Context(), c.others(leader)[0].id, leader.group.KnownTerm())
		if !errors.Is(err, ErrNotLeader) {
			t.Error("an isolated leader's read ended with", err)
		}
	})
}
