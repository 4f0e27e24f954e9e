package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// rig is a leading replica whose group, oracle and observer a test controls. A nil hook leaves the call to
// the real group. The key "a" has the value "1".
type rig struct {
	*Replica
	t      *testing.T
	oracle counterClock
	// raft is the configuration with which the replica has opened its group.
	raft raftgroup.GroupConfig

	mu     sync.Mutex // guards the following fields
	hooks  hooks
	events []string
}

type hooks struct {
	confirm       func(voter string, term uint64) error
	propose       func(data []byte) raftgroup.Proposal
	committedTerm func() (uint64, error)
	proposed      func()
	// host answers the Host's methods that can fail.
	host func(method string) error
}

func (w *rig) hook(h hooks) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hooks = h
}

func (w *rig) currentHooks() hooks {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hooks
}

func (w *rig) record(event string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events = append(w.events, event)
}

// takeEvents returns the calls of the Host and the Observer since the last call.
func (w *rig) takeEvents() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	events := fmt.Sprint(w.events)
	w.events = nil
	return events
}

type hookedGroups struct {
	Groups
	w *rig
}

func (g hookedGroups) Open(cfg raftgroup.GroupConfig) (Group, error) {
	g.w.raft = cfg
	group, err := g.Groups.Open(cfg)
	return hookedGroup{group, g.w}, err
}

type hookedGroup struct {
	Group
	w *rig
}

func (g hookedGroup) ReadIndexWith(ctx context.Context, voter string, term uint64) error {
	if confirm := g.w.currentHooks().confirm; confirm != nil {
		return confirm(voter, term)
	}
	return g.Group.ReadIndexWith(ctx, voter, term)
}

func (g hookedGroup) Propose(data []byte) raftgroup.Proposal {
	if propose := g.w.currentHooks().propose; propose != nil {
		return propose(data)
	}
	return g.Group.Propose(data)
}

func (g hookedGroup) CommittedTerm(ctx context.Context) (uint64, error) {
	if term := g.w.currentHooks().committedTerm; term != nil {
		return term()
	}
	return g.Group.CommittedTerm(ctx)
}

// hookedNode is the rig's Host and Observer.
type hookedNode struct {
	Nop
	w *rig
}

func (n hookedNode) ask(method string) error {
	if host := n.w.currentHooks().host; host != nil {
		return host(method)
	}
	return nil
}

func (n hookedNode) AdmitSnapshot(uint32, *fsm.State) error { return n.ask("AdmitSnapshot") }
func (n hookedNode) PrepareSnapshot(*fsm.State) error       { return n.ask("PrepareSnapshot") }
func (n hookedNode) CheckDiskSpace() error                  { return n.ask("CheckDiskSpace") }
func (n hookedNode) LeadershipGained(uint32, uint64)        { n.w.record("gained") }
func (n hookedNode) Serving(uint32)                         { n.w.record("serving") }
func (n hookedNode) LeadershipLost(uint32)                  { n.w.record("lost") }
func (n hookedNode) KeysChanged([]mvcc.Change)              { n.w.record("changed") }
func (n hookedNode) Flushed()                               { n.w.record("flushed") }
func (n hookedNode) RangeChanged(uint32, fsm.RangeChange)   { n.w.record("range") }
func (n hookedNode) SnapshotApplied(uint32)                 { n.w.record("snapshot") }

func (n hookedNode) Proposed([]op.Op, op.Timestamp) {
	if proposed := n.w.currentHooks().proposed; proposed != nil {
		proposed()
	}
}

func withRig(t *testing.T, test func(t *testing.T, w *rig)) {
	t.Helper()
	w := &rig{}
	onReplicaOf(t, func(cfg *Config) {
		cfg.Timestamps, cfg.Groups, cfg.Node = &w.oracle, hookedGroups{cfg.Groups, w}, "n"
		cfg.Host, cfg.Observer = hookedNode{w: w}, hookedNode{w: w}
		cfg.Version = clusterversion.New(op.Newest)
	}, func(t *testing.T, r *Replica) {
		w.Replica, w.t = r, t
		r.awaitLead(t)
		r.mustWrite(t, setTo("a", "1")[0])
		synctest.Wait()
		w.takeEvents()
		test(t, w)
	})
}

// now returns a fresh timestamp.
func (w *rig) now() op.Timestamp { return op.Timestamp(w.oracle.last.Add(1)) }

// snapshot returns a snapshot stream of the replica.
func (w *rig) snapshot() *bytes.Buffer {
	w.t.Helper()
	var stream bytes.Buffer
	if _, err := w.machine.Snapshot(&stream); err != nil {
		w.t.Fatal(err)
	}
	return &stream
}

// restore replaces the replica's state by a copy of itself.
func (w *rig) restore() {
	w.t.Helper()
	if err := w.machine.Restore(w.snapshot()); err != nil {
		w.t.Fatal(err)
	}
}

// middle is the position at which split divides the partition.
var middle = op.Position{Slot: op.Slots / 2}

var (
	leftKey  = keyWhere(func(slot uint16) bool { return slot < middle.Slot })
	rightKey = keyWhere(func(slot uint16) bool { return slot >= middle.Slot })
)

func (w *rig) split() {
	w.t.Helper()
	if res := w.mustWrite(w.t, &op.Split{Child: 2, At: middle, Epoch: w.machine.State().Epoch}); !res.Done {
		w.t.Fatalf("the split was refused: %+v", res)
	}
}

// leaveIntent prewrites a key for a transaction that never ends.
func (w *rig) leaveIntent(key string) {
	w.t.Helper()
	name := op.Key([]byte(key))
	w.mustWrite(w.t, &op.Prewrite{Txn: w.now(), Primary: name, Writes: []op.Write{{Name: name, Type: op.TypeString}}})
}

// failedProposal returns a proposal that ends with err.
func failedProposal(err error) raftgroup.Proposal {
	return raftgroup.ProposalFunc(func(context.Context) (uint64, any, error) { return 0, nil, err })
}

var errInjected = errors.New("injected failure")
