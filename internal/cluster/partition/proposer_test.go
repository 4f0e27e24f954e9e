package partition

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// Every error but ErrUncertain promises that the write is not in the log.
func TestOutcomeOfAnEntryThatRaftHasLost(t *testing.T) {
	for _, c := range []struct {
		name string
		// later reports that an entry of a later term has been applied. termErr makes that unknown.
		later     bool
		termErr   error
		meanwhile func(w *rig, data []byte)
		want      error
	}{
		{name: "no news", want: ErrUncertain},
		{name: "a later term", later: true, want: ErrNotLeader},
		{name: "an unknown term", later: true, termErr: errInjected, want: ErrUncertain},
		{name: "a snapshot that may include it", later: true, want: ErrUncertain, meanwhile: func(w *rig, _ []byte) { w.restore() }},
		{name: "committed by the next leader", later: true, meanwhile: func(w *rig, data []byte) {
			w.hook(hooks{})
			_, _, _ = w.group.Propose(data).Wait(w.t.Context())
		}},
		{name: "closed", want: ErrUncertain, meanwhile: func(w *rig, _ []byte) { w.Close() }},
		{name: "frozen", want: ErrUncertain, meanwhile: func(w *rig, _ []byte) { w.freeze() }},
		{name: "subsumed before it applied the freeze", want: ErrUncertain, meanwhile: func(w *rig, _ []byte) { w.CloseSubsumed() }},
		{name: "frozen and subsumed", want: ErrNotLeader, meanwhile: func(w *rig, _ []byte) {
			w.freeze()
			w.CloseSubsumed()
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withRig(t, func(t *testing.T, w *rig) {
				var entry []byte
				w.hook(hooks{propose: func(data []byte) raftgroup.Proposal {
					entry = data
					return failedProposal(errInjected)
				}})
				term := w.term.Load()
				p, err := w.Submit(setTo("a", "2"))
				if err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				if c.meanwhile != nil {
					c.meanwhile(w, entry)
				}
				if c.later {
					w.hook(hooks{committedTerm: func() (uint64, error) { return term + 1, c.termErr }})
				}
				results, err := p.Await(t.Context())
				if !errors.Is(err, c.want) || err == nil && !results[0].Done {
					t.Errorf("%+v, %v; want %v", results, err, c.want)
				}
			})
		})
	}
}

func (w *rig) freeze() {
	w.t.Helper()
	w.hook(hooks{})
	if _, err := w.Freeze(w.t.Context(), &op.Freeze{By: 7, Left: 4, Epoch: 1}); err != nil {
		w.t.Fatal(err)
	}
}

// Entries without timestamps cannot be told apart, so their outcome stays unknown.
func TestEntryWithoutTimestampsIsNotTracked(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.hook(hooks{committedTerm: func() (uint64, error) { return 99, nil }})
		e := entry{tracked: w.proposer.inDoubt.begin(0, 1, w.machine.Restores())}
		if _, err := w.proposer.awaitOutcome(e, errInjected); !errors.Is(err, ErrUncertain) {
			t.Error(err)
		}
	})
}

// A write that never entered the log is refused, and leaves nothing that reads or latches wait for.
func TestFailedWriteLeavesNothingInFlight(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		check := func(want error) {
			t.Helper()
			began, inDoubt := time.Now(), w.maxRead.inDoubt.Load()
			if _, err := w.Write(t.Context(), setTo("a", "2")); !errors.Is(err, want) || time.Since(began) > time.Second {
				t.Errorf("%v after %v, want %v", err, time.Since(began), want)
			}
			synctest.Wait()
			unfinished := w.proposer.queue.Unfinished(func(op.Op) bool { return true })
			if len(unfinished)+len(w.maxRead.inFlight)+len(w.proposer.inDoubt.entries) > 0 || w.maxRead.inDoubt.Load() != inDoubt {
				t.Errorf("after %v, the write is still registered", want)
			}
		}
		check(nil)
		w.hook(hooks{propose: func([]byte) raftgroup.Proposal { return failedProposal(raftgroup.ErrNotProposed) }})
		check(ErrNotLeader)
		w.oracle.down.Store(true)
		check(ErrNoTimestamp)
	})
}

// The requests of one entry keep their own results, and those that were given up stay out of it.
func TestEntryOfSeveralRequests(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		incr := func(delta int64) fsm.RequestBatch { return fsm.RequestBatch{&op.Incr{Key: []byte("a"), Delta: delta}} }
		first, withdrawn, refusing, last := proposal.New(incr(10)), proposal.New(incr(100)), proposal.New(incr(1000)), proposal.New(incr(1))
		refusing.AcceptsTimestamp = func(op.Timestamp, time.Time, time.Time) bool { return false }
		w.proposer.queue.Hold()
		for _, p := range []*proposal.Pending{first, withdrawn, refusing, last} {
			if err := w.proposer.submit(p); err != nil {
				t.Fatal(err)
			}
		}
		withdrawn.Withdraw()
		w.proposer.queue.Release()
		for p, want := range map[*proposal.Pending]int64{first: 11, last: 12} {
			if results, err := p.Await(t.Context()); err != nil || len(results) != 1 || results[0].Int != want {
				t.Errorf("%+v, %v; want %d", results, err, want)
			}
		}
		if _, err := refusing.Await(t.Context()); !errors.Is(err, proposal.ErrTimestampRefused) {
			t.Error(err)
		}
	})
}

// A forwarded request that is sent again takes effect once, wherever it stands in its entry.
func TestForwardedRequestIsAppliedOnce(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		for range 2 {
			w.proposer.queue.Hold()
			if _, err := w.Submit(setTo("b", "1")); err != nil {
				t.Fatal(err)
			}
			batch := fsm.RequestBatch{&op.Incr{Key: []byte("a"), Delta: 1}}
			p, err := w.SubmitForwarded([]fsm.RequestBatch{batch}, fsm.AppendBatch(nil, batch), fsm.RequestID{Incarnation: 1, Seq: 1})
			w.proposer.queue.Release()
			if err != nil {
				t.Fatal(err)
			}
			if results, err := p.Await(t.Context()); err != nil || results[0].Int != 2 {
				t.Errorf("%+v, %v", results, err)
			}
		}
	})
}

// Only a finalized upgrade, or an operation that proves one, raises the version of the entries.
func TestPartitionFollowsTheClusterVersion(t *testing.T) {
	tune := func(cfg *Config) { cfg.Timestamps, cfg.Version = &counterClock{}, clusterversion.New(op.Oldest) }
	onReplicaOf(t, tune, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		r.mustWrite(t, setTo("a", "1")[0])
		time.Sleep(time.Second)
		if v := r.machine.Version(); v != op.Oldest {
			t.Errorf("version %d before the upgrade", v)
		}
		r.cfg.Version.Raise(op.Newest)
		synctest.Wait()
		time.Sleep(time.Second)
		if v := r.machine.Version(); v != op.Newest {
			t.Errorf("an idle partition stays at version %d", v)
		}
	})
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		release := &op.LockRelease{Name: []byte("l"), Owner: []byte("o"), Token: 1}
		r.mustWrite(t, release)
		if v := r.Version(); v != op.V4 {
			t.Errorf("version %s after an operation of version %s", v, op.V4)
		}
	})
}

// The members that Freeze returns must be final, so no membership change overlaps it.
func TestFreezeWaitsForAMembershipChange(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		err := w.Configure(t.Context(), func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := w.Freeze(ctx, &op.Freeze{By: 7, Left: 4, Epoch: 1})
			return err
		})
		if !errors.Is(err, context.DeadlineExceeded) || w.Frozen() {
			t.Errorf("%v; frozen: %v", err, w.Frozen())
		}
	})
}

// A read that gives up while a write is in flight must not answer without that write.
func TestReadThatStopsWaitingFails(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.split()
		release := make(chan struct{})
		defer close(release)
		w.hook(hooks{confirm: func(string, uint64) error { return nil }, propose: func([]byte) raftgroup.Proposal {
			<-release
			return failedProposal(raftgroup.ErrNotProposed)
		}})
		if _, err := w.Submit(setTo(leftKey, "2")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		at := w.now()
		for _, at := range []op.Timestamp{mvcc.Latest, at, at} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := w.Read(ctx, at, getsOf(leftKey)); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a read at %d: %v", at, err)
			}
			cancel()
		}
	})
}

// The meta group has no oracle, and its entries have no timestamps.
func TestReplicaWithoutTimestamps(t *testing.T) {
	onReplica(t, nil, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		if _, err := r.Write(t.Context(), nil); err != nil || r.maxRead.requests.Load() != 0 {
			t.Errorf("%v after %d requests for timestamps", err, r.maxRead.requests.Load())
		}
	})
}

func TestWriteUsesTheFastPath(t *testing.T) {
	withExpiringKey(t, func(w *expiryRig) {
		w.oracle.down.Store(true)
		w.local = 5000
		w.write(setTo("flag", "new")[0])
		if ts := w.get("flag")[0].TS; ts != w.local {
			t.Errorf("the write has the timestamp %d", ts)
		}
	})
}

func TestUpgradeOfAPartitionIsRetried(t *testing.T) {
	oracle := &counterClock{}
	tune := func(cfg *Config) { cfg.Timestamps, cfg.Version = oracle, clusterversion.New(op.Oldest) }
	onReplicaOf(t, tune, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		oracle.down.Store(true)
		r.cfg.Version.Raise(op.Newest)
		time.Sleep(upgradeRetry / 2)
		oracle.down.Store(false)
		time.Sleep(upgradeRetry)
		if v := r.machine.Version(); v != op.Newest {
			t.Errorf("the partition stays at version %d", v)
		}
	})
}
