package partition

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// readsAtTimestamp lists the ways to read at a timestamp. ScanPartitions reports a refusal without its
// reason, which stands for ErrNotLeader here.
var readsAtTimestamp = map[string]func(ctx context.Context, r *Replica, at op.Timestamp) error{
	"Read": func(ctx context.Context, r *Replica, at op.Timestamp) error {
		_, err := r.Read(ctx, at, getsOf("a"))
		return err
	},
	"ReadEach": func(ctx context.Context, r *Replica, at op.Timestamp) error {
		_, err := r.ReadEach(ctx, Confirmer{}, []SnapshotRead{{1, getsOf("a")}, {at, getsOf("a")}, {2, getsOf("a")}})
		return err
	},
	"CloseAt": func(ctx context.Context, r *Replica, at op.Timestamp) error {
		_, err := r.CloseAt(ctx, Confirmer{}, at)
		return err
	},
	"ScanPartitions": func(ctx context.Context, r *Replica, at op.Timestamp) error {
		if _, ok := ScanPartitions(ctx, at, scanByName(), []Part{{Replica: r}}); !ok {
			return ErrNotLeader
		}
		return nil
	},
}

func scanByName() *op.Scan {
	return &op.Scan{Space: op.SpaceKey, ByName: true, Limit: 10, MaxBytes: 1 << 20}
}

// allReads returns everything that answers from the replica's state.
func allReads(w *rig) map[string]func() error {
	ctx := w.t.Context()
	reads := map[string]func() error{
		"a read of the current state": func() error {
			_, err := w.Read(ctx, mvcc.Latest, getsOf("a"))
			return err
		},
		"ProveLeadership": func() error {
			_, err := w.ProveLeadership(ctx, 1)
			return err
		},
	}
	for name, read := range readsAtTimestamp {
		reads[name] = func() error { return read(ctx, w.Replica, w.now()) }
	}
	return reads
}

// A leader that has been deposed without knowing it must not answer from its own state.
func TestEveryReadConfirmsTheLeadership(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		for answer, want := range map[error]error{nil: nil, raftgroup.ErrNotLeader: ErrNotLeader, raftgroup.ErrNotReady: ErrNotLeader} {
			w.hook(hooks{confirm: func(string, uint64) error { return answer }})
			for name, read := range allReads(w) {
				if err := read(); !errors.Is(err, want) {
					t.Errorf("%s after the answer %v: %v", name, answer, err)
				}
			}
		}
	})
}

// Raft can confirm a leader that has no max read timestamp yet, and that one must not serve.
func TestLeaderServesNothingBeforeItIsReady(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		term := w.term.Load()
		w.follow()
		w.oracle.down.Store(true)
		w.lead(term)
		synctest.Wait()
		for name, read := range allReads(w) {
			if err := read(); !errors.Is(err, ErrNotLeader) {
				t.Errorf("%s: %v", name, err)
			}
		}
		lock := &op.PessimisticLock{Txn: 1, Names: []op.Name{op.Key([]byte("a"))}, TTLMilli: 1000}
		if _, err := w.Read(t.Context(), mvcc.Latest, []op.Op{lock}); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a pessimistic lock: %v", err)
		}
		if err := w.proposer.submit(proposal.New(setTo("a", "2"))); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a write: %v", err)
		}
		if _, ok := w.ProposeEmpty(); ok {
			t.Error("an empty entry was proposed")
		}
		w.follow()
		w.oracle.down.Store(false)
		time.Sleep(time.Second)
		if events := w.takeEvents(); w.Leads() || events != "[lost lost]" {
			t.Errorf("a leadership that ended during its preparation caused the events %s", events)
		}
	})
}

// The previous leader may have served reads at any timestamp that was allocated before this term.
func TestNewLeaderWritesAboveEarlierReads(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		const readElsewhere = 50
		term := w.term.Load()
		w.follow()
		w.oracle.last.Store(readElsewhere)
		w.lead(term)
		w.awaitLead(t)
		w.oracle.last.Store(10) // These timestamps were delayed on their way.
		w.mustWrite(t, setTo("a", "2")[0])
		if got := w.valueAt(t, readElsewhere, "a"); got != "1" {
			t.Errorf("the snapshot now has %q", got)
		}
		if events := w.takeEvents(); events != "[lost gained serving changed]" {
			t.Errorf("events: %s", events)
		}
	})
}

func TestEveryReadAtATimestampKeepsLaterWritesAboveIt(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		for name, read := range readsAtTimestamp {
			at := w.now() + 50 // The oracle has allocated it; this node's next timestamps are older.
			if err := read(t.Context(), w.Replica, at); err != nil {
				t.Fatal(name, err)
			}
			w.mustWrite(t, setTo("a", name)[0])
			if got := w.valueAt(t, at, "a"); got == name {
				t.Errorf("%s: a later write has changed the snapshot", name)
			}
		}
	})
}

// A snapshot from a new leader may replace the store between the confirmation and the read.
func TestNoReadSpansARestore(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.hook(hooks{confirm: func(string, uint64) error {
			w.machine.InvalidateReads()
			return nil
		}})
		for _, name := range []string{"Read", "ReadEach", "ScanPartitions"} {
			if err := readsAtTimestamp[name](t.Context(), w.Replica, w.now()); !errors.Is(err, ErrNotLeader) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestScanOfSeveralPartitionsIsRefusedAfterAChange(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.mustWrite(t, setTo(leftKey, "1")[0])
		scan := func(to op.Position) bool {
			_, ok := ScanPartitions(t.Context(), w.now(), scanByName(), []Part{{Replica: w.Replica, To: to}})
			return ok
		}
		w.hook(hooks{confirm: func(string, uint64) error {
			w.split()
			return nil
		}})
		if scan(middle) {
			t.Error("a scan has spanned a change of the range")
		}
		w.hook(hooks{})
		if !scan(middle) || scan(op.Position{}) {
			t.Error("a scan must succeed exactly for the partition's own range")
		}
	})
}

func TestConfirmerCountsOnlyForItsTermOfThisPartition(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		var terms []uint64
		w.hook(hooks{confirm: func(voter string, term uint64) error {
			if voter == "other" {
				terms = append(terms, term)
			}
			return nil
		}})
		for _, known := range [][]KnownTerm{{{2, 8}, {1, 7}}, {{2, 8}}} {
			if _, err := w.ReadFor(t.Context(), Confirmer{"other", known}, mvcc.Latest, getsOf("a")); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(terms, []uint64{7, 0}) {
			t.Errorf("the group was given the terms %v", terms)
		}
	})
}

func TestLeadershipProof(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.leaveIntent(leftKey)
		w.leaveIntent(rightKey)
		term := w.term.Load()
		check := func(most int, to op.Position, truncated bool, keys ...string) {
			t.Helper()
			p, err := w.ProveLeadership(t.Context(), most)
			if err != nil || p.Term != term || p.To.Slot != to.Slot || p.Truncated != truncated || !slices.Equal(p.IntentKeys, keys) {
				t.Errorf("%+v, %v", p, err)
			}
		}
		check(2, op.Position{}, false, leftKey, rightKey)
		check(1, op.Position{}, true, leftKey)
		w.split()
		check(1, middle, false, leftKey)

		// KeysChanged misses what is applied between two terms.
		w.hook(hooks{confirm: func(string, uint64) error {
			w.term.Store(term + 2)
			return nil
		}})
		if _, err := w.ProveLeadership(t.Context(), 1); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a proof across two terms: %v", err)
		}
	})
}

// The keys of a pessimistic lock may belong to another leader after either event.
func TestPessimisticLocksEndWithTheLeadershipOrTheRange(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		for _, event := range []func(){w.split, w.follow} {
			lock := &op.PessimisticLock{Txn: w.now(), Names: []op.Name{op.Key([]byte(leftKey))}, TTLMilli: 60_000}
			if res, err := w.Read(t.Context(), mvcc.Latest, []op.Op{lock}); err != nil || !res[0].Done || w.PessimisticLocks() != 1 {
				t.Fatal(res, err)
			}
			event()
			if n := w.PessimisticLocks(); n != 0 {
				t.Errorf("%d locks are left", n)
			}
		}
		if events := w.takeEvents(); events != "[range lost]" {
			t.Errorf("events: %s", events)
		}
	})
}

func TestQueuedWriteFailsWhenTheLeadershipEnds(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.proposer.queue.Hold()
		p, err := w.Submit(setTo("a", "2"))
		if err != nil {
			t.Fatal(err)
		}
		w.follow()
		applied := w.machine.Applied()
		w.proposer.queue.Release()
		if _, err := p.Await(t.Context()); !errors.Is(err, ErrNotLeader) || w.machine.Applied() != applied {
			t.Errorf("the write ends with %v, and the log has grown by %d", err, w.machine.Applied()-applied)
		}
	})
}

// An entry must not carry the time that an earlier leadership has lasted.
func TestLeaseClockCountsOneTerm(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		term := w.term.Load()
		before := w.servedMilli(term)
		time.Sleep(time.Second)
		if own, other := w.servedMilli(term)-before, w.servedMilli(term+1); own != 1000 || other != 0 {
			t.Errorf("%d ms in its term, %d ms in another", own, other)
		}
	})
}

// The next leader continues the leases from the time in the last entry.
func TestTransferRecordsTheLeaseClock(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		entries := func() uint64 {
			before := w.machine.Applied()
			_ = w.TransferLeadership(t.Context(), "missing") // The transfer itself fails.
			return w.machine.Applied() - before
		}
		if n := entries(); n != 0 {
			t.Errorf("%d entries without a lease", n)
		}
		w.mustWrite(t, exclusive("o"))
		if n := entries(); n != 1 {
			t.Errorf("%d entries with a lease", n)
		}
	})
}

// Latches and pessimistic locks are only hints, so they cost no round trip to a quorum.
func TestKeyQueuesNeedNoConfirmation(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.hook(hooks{confirm: func(string, uint64) error { return errInjected }})
		names := []op.Name{op.Key([]byte("a"))}
		for _, o := range []op.Op{&op.KeyLatch{Act: op.LatchAcquire, Txn: 1, Names: names}, &op.PessimisticLock{Txn: 1, Names: names, TTLMilli: 1}} {
			if res, err := w.Read(t.Context(), mvcc.Latest, []op.Op{o}); err != nil || !res[0].Done {
				t.Errorf("%T: %+v, %v", o, res, err)
			}
			if _, err := w.Read(t.Context(), mvcc.Latest, append([]op.Op{o}, getsOf("a")...)); !errors.Is(err, errInjected) {
				t.Errorf("%T with a read: %v", o, err)
			}
		}
	})
}

// Each change is reported by the leader that applies it, or else by the one that has proposed it.
func TestWhoReportsChanges(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		term := w.term.Load()
		reports := func(proposedIn uint64) bool {
			w.takeEvents()
			w.observe([]mvcc.Change{{Name: op.Key([]byte("a")), Origin: &op.Origin{Term: proposedIn}}})
			return w.takeEvents() == "[changed]"
		}
		if !reports(term - 1) {
			t.Error("a leader does not report an entry of an earlier term")
		}
		w.follow()
		if !reports(term) || reports(term+1) {
			t.Error("a former leader must report exactly its own entries")
		}
	})
}

// The load of another leadership or range says nothing about where to split this one.
func TestMeasurementRestartsWithTheLeaderEpoch(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		now := time.Duration(0)
		measured := func() time.Duration {
			now += time.Second
			return w.Measure(now, 1, time.Hour).Measured
		}
		measured()
		for i, change := range []func(){w.split, func() { w.term.Add(1) }, w.follow} {
			if measured() == 0 {
				t.Errorf("nothing is measured before change %d", i)
			}
			change()
			if measured() != 0 {
				t.Errorf("the measurement continues after change %d", i)
			}
		}
		if measured() != 0 {
			t.Error("a follower measures its load")
		}
	})
}

// A report after the change would wake a waiter for elements that are gone.
func TestProposalIsReportedBeforeItsChanges(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.hook(hooks{proposed: func() {
			time.Sleep(50 * time.Millisecond)
			w.record("proposed")
		}})
		w.mustWrite(t, setTo("a", "2")[0])
		synctest.Wait()
		if got := w.takeEvents(); got != "[proposed changed]" {
			t.Errorf("the observer has received %s", got)
		}
	})
}
