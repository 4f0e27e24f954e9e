package participant_test

import (
	"errors"
	"fmt"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
	"kahuna/txn/participant"
)

// newWriter returns a Writer on an empty store.
func newWriter(t *testing.T) mvcc.Writer {
	b := storetest.Open(t, disktest.Dir(t)).NewBatch()
	t.Cleanup(b.Discard)
	return mvcc.Writer{Batch: b}
}

// withRoom returns w with room for a number of bytes.
func withRoom(w mvcc.Writer, room int) mvcc.Writer {
	w.Fits = func(bytes int) bool { return bytes <= room }
	return w
}

// done returns a function that checks that an operation was Done.
func done(t *testing.T) func(op.Result, error) {
	return func(res op.Result, err error) {
		t.Helper()
		if err != nil || !res.Done {
			t.Fatalf("%+v, %v", res, err)
		}
	}
}

// namesOfSize returns names with which the stored record of a state has a size.
func namesOfSize(state op.TxnState, size int) []op.Name {
	state.Names = []op.Name{op.Key(make([]byte, size))}
	excess := len(op.AppendTxn([]byte{0}, &state)) - size
	return []op.Name{op.Key(make([]byte, size-excess))}
}

func TestCheckCommit(t *testing.T) {
	w := newWriter(t)
	done(t)(participant.Push(w, 1, &op.PushTxn{Txn: 2, Primary: home}))
	committed := op.TxnState{Status: op.TxnCommitted, At: 10, Deadline: 10}
	for what, c := range map[string]struct {
		o    op.CommitMulti
		want op.Status
	}{
		"at the deadline":    {op.CommitMulti{Txn: 1, Deadline: 10}, op.OK},
		"after the deadline": {op.CommitMulti{Txn: 1, Deadline: 9}, op.Aborted},
		"pushed":             {op.CommitMulti{Txn: 2, Deadline: 10}, op.Aborted},
		"before an expiry":   {op.CommitMulti{Txn: 1, Deadline: 10, EarliestExpiry: 11}, op.OK},
		"at an expiry":       {op.CommitMulti{Txn: 1, Deadline: 10, EarliestExpiry: 10}, op.Conflict},
		"the largest record": {op.CommitMulti{Txn: 1, Deadline: 10, Names: namesOfSize(committed, participant.RecordBytesMax)}, op.OK},
		"a larger record":    {op.CommitMulti{Txn: 1, Deadline: 10, Names: namesOfSize(committed, participant.RecordBytesMax+1)}, op.TooLarge},
	} {
		c.o.Primary = home
		if got, err := participant.CheckCommit(w, 10, &c.o, 0); err != nil || got != c.want {
			t.Errorf("%s: status %d, want %d (%v)", what, got, c.want, err)
		}
	}
	o := &op.CommitMulti{Txn: 1, Primary: home, Deadline: 10, Names: namesOfSize(committed, 1000)}
	for room, want := range map[int]error{1500 + mvcc.RowBytes: nil, 1499 + mvcc.RowBytes: mvcc.ErrNoRoom} {
		if _, err := participant.CheckCommit(withRoom(w, room), 10, o, 500); !errors.Is(err, want) {
			t.Errorf("room for %d bytes: %v, want %v", room, err, want)
		}
	}
	participant.Commit(w.Batch, 10, o)
	if s, _, err := participant.Load(w.Batch, home, 1); err != nil || s.Status != op.TxnCommitted || s.At != 10 || len(s.Names) != 1 {
		t.Errorf("the record is %+v, %v", s, err)
	}
}

func TestPrewriteLimits(t *testing.T) {
	w := newWriter(t)
	pending := op.TxnState{Status: op.TxnPending, Deadline: 10}
	o := &op.Prewrite{Txn: 1, Primary: home, AtPrimary: true, Deadline: 10, Names: namesOfSize(pending, participant.RecordBytesMax+1)}
	if res, err := participant.Prewrite(w, 10, o, 1); err != nil || res.Status != op.TooLarge {
		t.Errorf("an oversized record: status %d, %v", res.Status, err)
	}
	o.Names = namesOfSize(pending, participant.RecordBytesMax)
	o.Writes = []op.Write{{Name: home, Type: op.TypeString}}
	if _, err := participant.Prewrite(withRoom(w, participant.RecordBytesMax), 10, o, 1); !errors.Is(err, mvcc.ErrNoRoom) {
		t.Errorf("room for the record only: %v", err)
	}
	done(t)(participant.Prewrite(withRoom(w, 2*participant.RecordBytesMax), 10, o, 1))

	// Deciding the transaction rewrites its record.
	need := len(storage.AppendRecord(nil, home, 1)) + participant.RecordBytesMax + mvcc.RowBytes
	commit := &op.CommitRecord{Txn: 1, Primary: home, At: 10}
	if _, err := participant.CommitRecord(withRoom(w, need-1), 10, commit); !errors.Is(err, mvcc.ErrNoRoom) {
		t.Errorf("a commit without room: %v", err)
	}
	if _, err := participant.Push(withRoom(w, need-1), 11, &op.PushTxn{Txn: 1, Primary: home}); !errors.Is(err, mvcc.ErrNoRoom) {
		t.Errorf("an abort without room: %v", err)
	}
	done(t)(participant.CommitRecord(withRoom(w, need), 10, commit))
}

func TestResolveMakesProgressOrFails(t *testing.T) {
	w := newWriter(t)
	names := []op.Name{op.Key([]byte("small")), op.Key([]byte("large"))}
	done(t)(participant.Prewrite(w, 2, &op.Prewrite{Txn: 1, Primary: home, Writes: []op.Write{
		{Name: names[0], Type: op.TypeString},
		{Name: names[1], Type: op.TypeString, Value: make([]byte, 8000)},
	}}, 1))
	o := &op.Resolve{Txn: 1, Committed: true, At: 3, Names: names}
	if res, err := participant.Resolve(withRoom(w, 4000), o); err != nil || res.Done || res.Int != 1 {
		t.Errorf("with room for one intent: %+v, %v", res, err)
	}
	if _, err := participant.Resolve(withRoom(w, 4000), o); !errors.Is(err, mvcc.ErrNoRoom) {
		t.Errorf("with room for none: %v", err)
	}
	done(t)(participant.Resolve(w, o))
}

// The record of an interactive transaction outlives DeleteRecord. DeleteOldRecords deletes it, but
// not a record that is pending, has names to resolve, or is too new.
func TestRetainedRecords(t *testing.T) {
	w, primary := newWriter(t), op.Name{Space: op.SpaceTxn, Key: []byte("p")}
	done(t)(participant.Prewrite(w, 9, &op.Prewrite{Txn: 1, Primary: primary, AtPrimary: true, Deadline: 9}, 1))
	for id := op.TxnID(2); id <= 6; id++ {
		participant.Commit(w.Batch, 9, &op.CommitMulti{Txn: id, Primary: primary, Names: []op.Name{home}})
		if id > 2 {
			done(t)(participant.DeleteRecord(w.Batch, &op.DeleteRecord{Txn: id, Primary: primary}))
		}
	}
	o := &op.DeleteOldRecords{Primary: primary, Before: 6, Limit: 2}
	need := 2 * (len(storage.AppendRecord(nil, primary, 1)) + mvcc.RowBytes)
	if _, err := participant.DeleteOldRecords(withRoom(w, need-1), o); !errors.Is(err, mvcc.ErrNoRoom) {
		t.Errorf("without room: %v", err)
	}
	for _, want := range []string{"2 false [1 2 5 6]", "1 true [1 2 6]"} {
		res, err := participant.DeleteOldRecords(withRoom(w, need), o)
		var left []op.TxnID
		for id := range op.TxnID(7) {
			if _, found, _ := participant.Load(w.Batch, primary, id); found {
				left = append(left, id)
			}
		}
		if got := fmt.Sprintf("%d %v %d", res.Int, res.Done, left); err != nil || got != want {
			t.Errorf("deleted, done, left: %s, want %s (%v)", got, want, err)
		}
	}
	if participant.Retained(home, &op.TxnState{Status: op.TxnCommitted}) {
		t.Error("the record of a transaction that is not interactive is retained")
	}
}

func TestDamagedRecordIsFatal(t *testing.T) {
	w := newWriter(t)
	for _, value := range [][]byte{{}, {1}, op.AppendTxn([]byte{2}, &op.TxnState{Status: op.TxnPending})} {
		w.Batch.Set(storage.AppendRecord(nil, home, 1), value)
		_, _, load := participant.Load(w.Batch, home, 1)
		_, old := participant.DeleteOldRecords(w, &op.DeleteOldRecords{Primary: home, Before: 2, Limit: 1})
		if !errors.Is(load, mvcc.ErrDamaged) || !errors.Is(old, mvcc.ErrDamaged) {
			t.Errorf("record %x: %v and %v", value, load, old)
		}
	}
}
