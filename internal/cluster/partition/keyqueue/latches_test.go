package keyqueue

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// table is a Latches over a real state machine. The test takes the place of the proposer.
type table struct {
	*Latches
	t           *testing.T
	deposed     atomic.Bool
	writersPass bool
	stop        context.CancelCauseFunc
}

// middle is the end of the table's partition. It owns the keys that begin with "{b}", and not those
// with "{a}".
var middle = op.Position{Slot: op.Slots / 2}

const k, j, foreign = "{b}k", "{b}j", "{a}k"

func withTable(t *testing.T, test func(t *testing.T, l *table)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		store, err := storage.Open(storage.Options{Dir: dir, MemTableBytes: 4 << 20, BootID: "boot", Logger: zerolog.Nop()})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		if err := fsm.Create(store, 1, op.Position{}, middle); err != nil {
			t.Fatal(err)
		}
		machine, err := fsm.Open(store, 1)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancelCause(t.Context())
		defer stop(nil)
		l := &table{t: t, stop: stop}
		queue := proposal.NewQueue(proposal.Limits{QueueOps: 100, QueueBytes: 1 << 20, EntryOps: 100, EntryBytes: 1 << 20}, func(bool) {})
		l.Latches = NewLatches(Deps{Ctx: ctx, Machine: machine, Queue: queue, Leads: func() bool { return !l.deposed.Load() },
			Locks: NewPessimisticLocks(ctx, &manualClock{}), WritersWait: func() bool { return !l.writersPass }})
		test(t, l)
	})
}

func name(key string) op.Name { return op.Key([]byte(key)) }

func set(key string) op.Op { return &op.Set{Key: []byte(key), Value: []byte("plain")} }

// request is an Acquire in progress.
type request struct {
	*Latch
	err  error
	done chan struct{}
}

func (r *request) ended() bool {
	synctest.Wait()
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

func (r *request) granted() bool { return r.ended() && r.err == nil }

func (l *table) request(ctx context.Context, drain bool, keys ...string) *request {
	r := &request{done: make(chan struct{})}
	var names [][]byte
	for _, key := range keys {
		names = append(names, []byte(key))
	}
	go func() {
		defer close(r.done)
		r.Latch, r.err = l.Acquire(ctx, names, drain)
	}()
	synctest.Wait()
	return r
}

func (l *table) ask(keys ...string) *request { return l.request(l.t.Context(), false, keys...) }

// hold acquires keys that are free.
func (l *table) hold(keys ...string) *Latch {
	l.t.Helper()
	r := l.ask(keys...)
	if !r.granted() {
		l.t.Fatalf("%q were not granted", keys)
	}
	return r.Latch
}

// admit admits a plain write.
func (l *table) admit(ops ...op.Op) *proposal.Pending {
	l.t.Helper()
	p := proposal.New(ops)
	if err := l.Admit(p); err != nil {
		l.t.Fatal(err)
	}
	return p
}

// finishAll ends everything in the proposal queue with one result for each operation. It returns the
// operations as their keys, or as "again" and "conflict" if they were rejected.
func (l *table) finishAll(result op.Result) string {
	synctest.Wait()
	q := l.deps.Queue
	if q.Waiting() == 0 {
		return ""
	}
	taken := q.Take()
	q.Forget(taken)
	var words []string
	for _, p := range taken {
		var results []op.Result
		for _, o := range p.Ops {
			word := string(o.Target().Key)
			if reject, ok := o.(*op.Reject); ok {
				word = map[op.Status]string{op.Again: "again", op.Conflict: "conflict"}[reject.Status]
			}
			words, results = append(words, word), append(results, result)
		}
		p.Finish(results, nil)
	}
	return strings.Join(words, " ")
}

var applied = op.Result{Done: true}

// expectLog checks and finishes what has reached the proposal queue.
func (l *table) expectLog(want ...string) {
	l.t.Helper()
	if got := l.finishAll(applied); got != strings.Join(want, " ") {
		l.t.Errorf("the log has %q, want %q", got, want)
	}
}

// submit submits a write of k.
func submit(u *Latch, value string) error {
	_, err := u.Submit(&op.Effects{Versions: []op.ReadVersion{{Name: name(k)}}, Writes: []op.Write{{Name: name(k)}}}, []mvcc.Record{{Value: []byte(value)}})
	return err
}

func (l *table) mustSubmit(u *Latch, value string) {
	l.t.Helper()
	if err := submit(u, value); err != nil {
		l.t.Fatal(err)
	}
}

func (l *table) expectValue(u *Latch, n op.Name, want string) {
	l.t.Helper()
	r, inFlight, err := u.Read(l.t.Context(), n, 0)
	if err != nil || string(r.Value) != want || inFlight != (want != "") {
		l.t.Errorf("read %q, in flight %v, %v; want %q", r.Value, inFlight, err, want)
	}
}

func TestLatchesAreGrantedInOrderOfArrival(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		first := l.hold(k, k)
		both, onlyJ := l.ask(j, k), l.ask(j)
		if both.granted() || onlyJ.granted() {
			t.Fatal("a latch has passed an earlier one")
		}
		first.Release()
		first.Release()
		if !both.granted() || onlyJ.granted() {
			t.Fatal("the second latch must be granted, and only that")
		}
		both.Release()
		if !onlyJ.granted() || !l.InUse() {
			t.Fatal("the last latch was not granted")
		}
		onlyJ.Release()
		if l.InUse() || len(l.keys) > 0 {
			t.Errorf("%d keys are left", len(l.keys))
		}
	})
}

func TestLatchThatStopsWaitingLeavesItsQueues(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		l.hold(k)
		ctx, cancel := context.WithCancel(t.Context())
		cancelled, behind := l.request(ctx, false, k, j), l.ask(j)
		cancel()
		if !cancelled.ended() || !errors.Is(cancelled.err, proposal.ErrNotLeader) || !behind.granted() {
			t.Fatalf("after a cancellation: %v", cancelled.err)
		}
		late := l.ask(k)
		time.Sleep(WaitMax)
		if !late.ended() || !errors.Is(late.err, ErrTimeout) {
			t.Errorf("after WaitMax: %v", late.err)
		}
		closing, reason := l.ask(k), errors.New("closed")
		l.stop(reason)
		if !closing.ended() || closing.err != reason {
			t.Errorf("after the replica has closed: %v", closing.err)
		}
	})
}

func TestLatchReadsTheWritesInFlight(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		first := l.hold(k)
		l.mustSubmit(first, "1")
		second := l.hold(k)
		l.expectValue(second, name(k), "1")
		l.expectValue(second, op.Lock([]byte(k)), "")
		l.mustSubmit(second, "2")
		l.expectLog(k, k)
		first.Release()
		third := l.hold(k)
		l.expectValue(third, name(k), "2")
		second.Release()
		l.expectValue(third, name(k), "")
		third.Release()
		if l.InUse() {
			t.Error("the key is still in use")
		}
	})
}

// A latch cannot compute the effect of a write that it does not know, so it waits for that write.
func TestLatchWaitsForUntrackedWrites(t *testing.T) {
	writes := []op.Write{{Name: name(j)}, {Name: name(k)}}
	withTable(t, func(t *testing.T, l *table) {
		for _, o := range []op.Op{set(k), &op.Multi{Ops: []op.Op{set(j), set(k)}}, &op.Prewrite{Txn: 1, Primary: name(j), Writes: writes}} {
			l.admit(o)
			r := l.ask(k)
			if r.ended() {
				t.Fatalf("a latch has passed %T", o)
			}
			l.finishAll(applied)
			if !r.granted() {
				t.Fatalf("after %T: %v", o, r.err)
			}
			r.Release()
		}
		l.admit(set(j), &op.Get{Key: []byte(k)})
		u := l.hold(k)
		read := make(chan error, 1)
		go func() {
			_, _, err := u.Read(t.Context(), name(j), 0)
			read <- err
		}()
		time.Sleep(2 * drainWaitMax)
		if err := <-read; !errors.Is(err, proposal.ErrNotLeader) {
			t.Errorf("an added key with a write that never ends: %v", err)
		}
	})
}

func TestDrainingLatchWaitsForEarlierLatches(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		l.mustSubmit(l.hold(k), "1")
		r := l.request(t.Context(), true, k)
		if r.ended() {
			t.Fatal("the latch did not wait")
		}
		l.expectLog(k)
		if !r.granted() {
			t.Fatal(r.err)
		}
		l.expectValue(r.Latch, name(k), "")
	})
}

// The latches that have read a failed write fail too, so no further latch may build on theirs.
func TestFailedEffectsEndTheChainOfWritesInFlight(t *testing.T) {
	for what, result := range map[string]*op.Result{"rejected": {}, "a repetition": {Done: true, Found: true}, "abandoned": nil} {
		withTable(t, func(t *testing.T, l *table) {
			first := l.hold(k)
			l.mustSubmit(first, "1")
			second := l.hold(k)
			if result != nil {
				l.finishAll(*result)
			}
			l.mustSubmit(second, "2")
			first.Release()
			third := l.ask(k)
			if third.ended() {
				t.Fatalf("%s: the next latch did not wait", what)
			}
			l.finishAll(op.Result{})
			if !third.granted() {
				t.Fatal(what, third.err)
			}
			l.expectValue(third.Latch, name(k), "")
		})
	}
}

func TestLatchAddsOnlyFreeKeysOfItsPartition(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		u, other := l.hold(k), l.hold(j)
		for key, want := range map[string]error{j: ErrKeyBusy, foreign: ErrOtherPartition} {
			if _, _, err := u.Read(t.Context(), name(key), 0); !errors.Is(err, want) {
				t.Errorf("%s: %v", key, err)
			}
		}
		other.Release()
		l.expectValue(u, name(j), "")
		next := l.ask(j)
		if next.granted() {
			t.Fatal("an added key is not held")
		}
		u.Release()
		if !next.granted() {
			t.Error("an added key is not released")
		}
	})
}

func TestLatchNeedsAServingLeader(t *testing.T) {
	freeze := func(l *table) {
		batch := fsm.RequestBatch{&op.Freeze{By: 7, Left: 4, Epoch: 1}}
		entry := fsm.AppendRequestIDs(fsm.AppendBatch(fsm.AppendHeader(nil, op.Newest, 1, 10, 0, 1), batch), nil)
		if _, err := l.deps.Machine.Apply([]fsm.LogEntry{{Index: 1, Term: 1, Data: entry}}); err != nil {
			l.t.Fatal(err)
		}
	}
	for what, end := range map[string]func(*table){"deposed": func(l *table) { l.deposed.Store(true) }, "frozen": freeze} {
		withTable(t, func(t *testing.T, l *table) {
			u, next := l.hold(k), l.ask(k)
			end(l)
			if _, _, err := u.Read(t.Context(), name(k), 0); !errors.Is(err, proposal.ErrNotLeader) {
				t.Errorf("%s: Read: %v", what, err)
			}
			if err := submit(u, "1"); !errors.Is(err, proposal.ErrNotLeader) {
				t.Errorf("%s: Submit: %v", what, err)
			}
			l.expectLog()
			if !next.ended() || l.deposed.Load() && !errors.Is(next.err, proposal.ErrNotLeader) {
				t.Errorf("%s: the next latch: %v", what, next.err)
			}
		})
	}
}

func TestSubmitPassesTheTimestampCheck(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		u := l.hold(k)
		u.AcceptsTimestamp = func(op.Timestamp, time.Time, time.Time) bool { return false }
		l.mustSubmit(u, "1")
		if left := proposal.DropRefusing(l.deps.Queue.Take(), 1, time.Now(), time.Now()); len(left) > 0 {
			t.Error("the effects accept any timestamp")
		}
	})
}
