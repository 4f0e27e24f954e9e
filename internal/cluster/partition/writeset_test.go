package partition

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// lastSlot is the end of a partition that is one of several.
var lastSlot = op.Position{Slot: op.Slots - 1}

// startRead starts a read of the current state, and returns when that has ended or waits.
func (r *Replica) startRead(o op.Op) chan op.Outcome {
	done := make(chan op.Outcome, 1)
	go func() {
		results, err := r.Read(context.Background(), mvcc.Latest, []op.Op{o})
		if err != nil {
			done <- op.Outcome{Err: err}
			return
		}
		done <- op.Outcome{Result: results[0]}
	}()
	time.Sleep(time.Millisecond)
	synctest.Wait()
	return done
}

// A write has its timestamp, so one with a higher timestamp may have completed in another partition. Only
// a read of the written key waits for it, and only if there are other partitions.
func TestPlainReadWaitsForAWriteOfItsKey(t *testing.T) {
	for several, to := range map[bool]op.Position{true: lastSlot, false: {}} {
		var gate chan struct{}
		onReplicaUpTo(t, to, func(cfg *Config) {
			cfg.Timestamps, cfg.Groups = &counterClock{}, gated{cfg.Groups, &gate}
		}, func(t *testing.T, r *Replica) {
			r.awaitLead(t)
			synctest.Wait()
			gate = make(chan struct{})
			if _, err := r.Submit(setTo("x", "new")); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			written, other := r.startRead(getsOf("x")[0]), r.startRead(getsOf("z")[0])
			time.Sleep(2 * overtakeAfter)
			if len(other) == 0 {
				t.Error("the read of another key waits")
			}
			close(gate)
			if out := <-written; out.Err != nil || out.Found != several {
				t.Errorf("with several partitions %t, the read returns %+v", several, out)
			}
		})
	}
}

// A plain read does not wait long for the oracle. The write that it has missed gets a later timestamp.
func TestPlainReadOvertakesAWriteWithoutTimestamps(t *testing.T) {
	o := new(distantOracle)
	onReplicaUpTo(t, lastSlot, func(cfg *Config) {
		cfg.Timestamps, cfg.Host = o, o
	}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		o.lateResponse.Store(int64(time.Minute))
		write, err := r.Submit(setTo("x", "new"))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(oracleRoundTrip)
		elsewhere := op.Timestamp(o.last.Add(1))
		if out := <-r.startRead(getsOf("x")[0]); out.Err != nil || out.Found {
			t.Errorf("the read returns %+v", out)
		}
		<-write.Done()
		if out := <-r.startRead(getsOf("x")[0]); out.TS <= elsewhere {
			t.Errorf("a read after %d has missed the write at %d", elsewhere, out.TS)
		}
	})
}

// Constant reads do not starve an entry whose requests take longer than overtakeAfter.
func TestSlowOracleDoesNotStarveAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f maxReadTimestamp
		ticket := f.register(writeSet{all: true})
		defer f.end(ticket)
		for range 3 {
			go f.awaitWrites(t.Context(), f.arrive(), getsOf("x"))
			time.Sleep(3 * overtakeAfter)
			if f.admit(ticket, 1, 1) {
				return
			}
		}
		t.Error("the entry is never admitted")
	})
}

// losing opens groups that lose track of their proposals when the lose channel, if there is one, is closed.
type losing struct {
	Groups
	lose *chan struct{}
}

func (l losing) Open(cfg raftgroup.GroupConfig) (Group, error) {
	group, err := l.Groups.Open(cfg)
	return losingGroup{group, l.lose}, err
}

type losingGroup struct {
	Group
	lose *chan struct{}
}

func (g losingGroup) Propose(data []byte) raftgroup.Proposal {
	if *g.lose == nil {
		return g.Group.Propose(data)
	}
	return raftgroup.ProposalFunc(func(context.Context) (uint64, any, error) {
		<-*g.lose
		return 0, nil, errors.New("the leadership was lost")
	})
}

// The next leader may commit an entry that is in doubt, so the read that has waited for it must go there.
func TestPlainReadAfterAnEntryInDoubt(t *testing.T) {
	var lose chan struct{}
	onReplicaUpTo(t, lastSlot, func(cfg *Config) {
		cfg.Timestamps, cfg.Groups = &counterClock{}, losing{cfg.Groups, &lose}
	}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		synctest.Wait()
		lose = make(chan struct{})
		if _, err := r.Submit(setTo("x", "new")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		read := r.startRead(getsOf("x")[0])
		close(lose)
		if out := <-read; !errors.Is(out.Err, ErrNotLeader) {
			t.Errorf("the read returns %+v", out)
		}
	})
}

func TestWriteSet(t *testing.T) {
	x := op.Key([]byte("x"))
	multi, writes := op.Multi{Ops: append(getsOf("z"), setTo("x", "v")...)}, []op.Write{{Name: x}}
	part := op.Prewrite{Writes: writes, Part: &op.Part{}}
	for i, c := range []struct {
		o        op.Op
		x, other bool
	}{
		{o: &multi, x: true},
		{o: &op.CommitMulti{Multi: multi}, x: true},
		{o: &op.Prepare{Multi: multi, Part: &op.Part{}}, x: true},
		{o: &part, x: true},
		{o: &op.PrewriteSince{Prewrite: part}, x: true},
		{o: &op.Effects{Writes: writes}, x: true},
		{o: &op.BeginFlush{}, x: true, other: true},
		{o: &op.Prepare{Multi: multi}},
		{o: &op.Prewrite{Writes: writes}},
		{o: &op.Resolve{Names: []op.Name{x}}},
	} {
		s := newWriteSet([]*proposal.Pending{{Ops: fsm.RequestBatch{c.o}}})
		if s.affects(getsOf("x")[0]) != c.x || s.affects(&op.Scan{}) != c.x || s.affects(getsOf("z")[0]) != c.other {
			t.Errorf("case %d, %T: %+v", i, c.o, s)
		}
	}
}

// A read that overtakes an entry leaves alone those that it does not wait for, and keeps waiting for one
// that already has its timestamps.
func TestReadVoidsOnlyTheRequestsThatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f maxReadTimestamp
		admitted, waiting, unrelated := f.register(writeSet{all: true}), f.register(writeSet{all: true}), f.register(writeSet{})
		ended := make(chan error, 1)
		go func() { ended <- f.awaitWrites(t.Context(), f.arrive(), getsOf("k")) }()
		synctest.Wait() // The read starts its timer only for an entry without timestamps.
		f.admit(admitted, 10, 1)
		time.Sleep(2 * overtakeAfter)
		if len(ended) > 0 || f.admit(waiting, 11, 1) || !f.admit(waiting, 12, 1) || !f.admit(unrelated, 13, 1) {
			t.Errorf("read ended: %v, entries: %+v", len(ended) > 0, f.inFlight)
		}
		f.end(admitted)
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}
