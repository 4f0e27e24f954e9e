package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// numbered applies an entry whose batches share one request id.
func (r *replica) numbered(requestID RequestID, batches ...RequestBatch) []op.Result {
	r.t.Helper()
	r.index++
	requestID.Batches = len(batches)
	e := Entry{Term: testTerm, First: r.now + 1, Batches: batches, RequestIDs: []RequestID{requestID}}
	for _, u := range batches {
		for _, o := range u {
			r.now += op.Timestamp(op.Timestamps(o))
		}
	}
	results, err := r.Apply([]LogEntry{{Index: r.index, Term: testTerm, Data: AppendEntry(nil, &e)}})
	if err != nil {
		r.t.Fatal(err)
	}
	return results[0]
}

func incr(key string) *op.Incr { return &op.Incr{Key: []byte(key), Delta: 1} }

func TestDuplicateRequestRunsOnce(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	n := RequestID{Incarnation: 7, Slot: 1, Seq: 1}
	for range 3 {
		if got := r.numbered(n, RequestBatch{incr("a")}, RequestBatch{incr("b"), incr("a")}); got[0].Int != 1 || got[1].Int != 1 || got[2].Int != 2 {
			t.Fatalf("got %+v", got)
		}
	}
	r.restart()
	if got := r.numbered(n, RequestBatch{incr("a")}, RequestBatch{incr("b"), incr("a")}); got[2].Int != 2 {
		t.Errorf("after a restart: %+v", got)
	}
	n.Seq = 2
	if got := r.numbered(n, RequestBatch{incr("a")}); got[0].Int != 3 {
		t.Errorf("the next number: %+v", got)
	}
	n.Seq = 1
	if got := r.numbered(n, RequestBatch{incr("a")}); got[0].Status != op.Unknown {
		t.Errorf("a number that is gone: %+v", got)
	}
	if got := r.numbered(RequestID{Incarnation: 7, Slot: 2, Seq: 1}, RequestBatch{incr("a")}); got[0].Int != 4 {
		t.Errorf("another slot: %+v", got)
	}
}

// After a retryable rejection, the sender retries under a new request id. A delayed copy of the old
// message must not run too.
func TestRejectedRequestDoesNotRunLater(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	held := op.Key([]byte("a"))
	txn := r.now
	r.one(&op.Prewrite{Txn: txn, Primary: held, AtPrimary: true, Deadline: op.MaxTimestamp, Writes: []op.Write{{Name: held, Type: 1, Value: []byte("5")}}})
	n := RequestID{Incarnation: 7, Slot: 1, Seq: 1}
	if got := r.numbered(n, RequestBatch{incr("a")}); got[0].Status != op.Blocked {
		t.Fatalf("got %+v", got)
	}
	r.one(&op.Resolve{Txn: txn, Names: []op.Name{held}})
	n2 := RequestID{Incarnation: 7, Slot: 2, Seq: 1}
	if got := r.numbered(n2, RequestBatch{incr("a")}); got[0].Int != 1 {
		t.Fatalf("sent again: %+v", got)
	}
	if got := r.numbered(n, RequestBatch{incr("a")}); got[0].Status != op.Blocked {
		t.Errorf("the late one: %+v", got)
	}
	if got := r.numbered(n2, RequestBatch{incr("a")}); got[0].Int != 1 {
		t.Errorf("the number again: %+v", got)
	}
}

// An entry from a stale term is a no-op, but its request ids count: a duplicate gets its earlier
// results, and a new id can no longer run.
func TestRequestIDsOfStaleTermEntries(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	ran, late := RequestID{Incarnation: 7, Slot: 1, Seq: 1}, RequestID{Incarnation: 7, Slot: 2, Seq: 1}
	r.numbered(ran, RequestBatch{incr("a")})
	for _, n := range []struct {
		number RequestID
		want   op.Result
	}{{ran, op.Result{Int: 1}}, {late, op.Result{Status: op.Again}}} {
		r.index++
		n.number.Batches = 1
		e := Entry{Term: testTerm - 1, First: r.now + 1, Batches: []RequestBatch{{incr("a")}}, RequestIDs: []RequestID{n.number}}
		results, err := r.Apply([]LogEntry{{Index: r.index, Term: testTerm, Data: AppendEntry(nil, &e)}})
		if err != nil || results[0][0].Status != n.want.Status || results[0][0].Int != n.want.Int {
			t.Errorf("got %+v, %v", results, err)
		}
		r.now++
	}
	if got := r.numbered(late, RequestBatch{incr("a")}); got[0].Status != op.Again {
		t.Errorf("the late one: %+v", got)
	}
	if got := r.numbered(RequestID{Incarnation: 7, Slot: 2, Seq: 2}, RequestBatch{incr("a")}); got[0].Int != 2 {
		t.Errorf("the next one: %+v", got)
	}
}

func TestIncarnationsAreEvicted(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	for i := range IncarnationsMax + 1 {
		r.numbered(RequestID{Incarnation: op.Timestamp(i + 1), Seq: 1}, RequestBatch{incr(fmt.Sprint(i))})
	}
	r.restart()
	if got := r.numbered(RequestID{Incarnation: 1, Seq: 2}, RequestBatch{incr("0")}); got[0].Status != op.Unknown {
		t.Errorf("one that is forgotten: %+v", got)
	}
	if got := r.numbered(RequestID{Incarnation: 2, Seq: 1}, RequestBatch{incr("1")}); got[0].Int != 1 || len(r.applier.dedup.last) != IncarnationsMax {
		t.Errorf("one that is not: %+v, of %d", got, len(r.applier.dedup.last))
	}
}

func TestLargeResultsAreNotKept(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.one(set("a", string(make([]byte, keptResultsBytes))))
	n := RequestID{Incarnation: 7, Seq: 1}
	old := &op.Set{Key: []byte("a"), Value: []byte("x"), WantOld: true}
	if got := r.numbered(n, RequestBatch{old}); len(got[0].Value) != keptResultsBytes {
		t.Fatalf("got %d bytes", len(got[0].Value))
	}
	if got := r.numbered(n, RequestBatch{old}); got[0].Status != op.Unknown {
		t.Errorf("again: %+v", got[0])
	}
}

// Snapshots include the deduplication table.
func TestSnapshotIncludesDedupTable(t *testing.T) {
	a := newReplica(t, op.Position{}, op.Position{})
	n := RequestID{Incarnation: 7, Seq: 1}
	a.numbered(n, RequestBatch{incr("a")})
	b := newReplica(t, op.Position{}, op.Position{})
	if err := b.Restore(bytes.NewReader(a.snapshot())); err != nil {
		t.Fatal(err)
	}
	b.index, b.now = a.index, a.now
	if got := b.numbered(n, RequestBatch{incr("a")}); got[0].Int != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestRequestIDEncoding(t *testing.T) {
	batches := []RequestBatch{{incr("a")}, {incr("b")}, {incr("c")}}
	good := []RequestID{{0, 1, 5, 0, 1}, {1, 2, 6, 255, 9}}
	if e, err := DecodeEntry(AppendEntry(nil, &Entry{Batches: batches, RequestIDs: good})); err != nil || len(e.RequestIDs) != 2 || e.RequestIDs[1] != good[1] {
		t.Errorf("%+v, %v", e.RequestIDs, err)
	}
	for _, bad := range [][]RequestID{{{3, 1, 5, 0, 1}}, {{0, 4, 5, 0, 1}}, {{0, 2, 5, 0, 1}, {1, 1, 5, 0, 1}}, {{0, 1, 0, 0, 1}}, {{0, 1, 5, 0, 0}}, {{0, 0, 5, 0, 1}}} {
		if _, err := DecodeEntry(AppendEntry(nil, &Entry{Batches: batches, RequestIDs: bad})); err == nil {
			t.Errorf("taken: %+v", bad)
		}
	}
}

// Stored results must fit into the entry's write limit. Exceeding it would stop every replica.
func TestKeptResultsAreBounded(t *testing.T) {
	storetest.AllowLargeBatches(t)
	r := newReplica(t, op.Position{}, op.Position{})
	r.one(&op.Set{Key: []byte("big"), Value: big[:4<<20-4<<10]})
	r.one(&op.Set{Key: []byte("a"), Value: big[:keptResultsBytes-100]})
	e := Entry{Term: testTerm, First: r.now + 1, Batches: []RequestBatch{{&op.Expire{Key: []byte("big"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1 << 30}}}}}
	read := func() RequestBatch { return RequestBatch{&op.Multi{Ops: []op.Op{&op.Get{Key: []byte("a")}}}} }
	const bundles = 40
	for i := range bundles {
		e.Batches = append(e.Batches, read())
		e.RequestIDs = append(e.RequestIDs, RequestID{First: i + 1, Batches: 1, Incarnation: 7, Slot: byte(i), Seq: 1})
	}
	r.index, r.now = r.index+1, r.now+bundles+1
	results, err := r.Apply([]LogEntry{{Index: r.index, Term: testTerm, Data: AppendEntry(nil, &e)}})
	if err != nil || !results[0][0].Done {
		t.Fatal(err, results[0][0].Status)
	}
	kept := 0
	for i := range bundles {
		got := r.numbered(RequestID{Incarnation: 7, Slot: byte(i), Seq: 1}, read())[0]
		if got.Status == op.OK && len(got.Sub) == 1 {
			kept++
		} else if got.Status != op.Unknown {
			t.Fatalf("%+v", got.Status)
		}
	}
	if bytes := kept * keptResultsBytes; kept == 0 || 4<<20+bytes > EntryWriteBytesMax {
		t.Errorf("%d of %d results are kept", kept, bundles)
	}
}

func TestRequestIDCoversOnlyItsBatch(t *testing.T) {
	r := replicaAt(t, op.V3)
	entry := func() []LogEntry {
		e := r.entry(RequestBatch{incr("a")}, RequestBatch{incr("b")}, RequestBatch{incr("c")})
		e.Data = AppendRequestIDs(e.Data, []RequestID{{First: 1, Batches: 1, Incarnation: 1, Seq: 1}})
		return []LogEntry{e}
	}
	res, err := r.Apply(append(entry(), entry()...))
	r.must(err)
	expectEqual(t, "counters", [3]int64{res[1][0].Int, res[1][1].Int, res[1][2].Int}, [3]int64{2, 1, 2})
	r.must(applySubsumed(entry(), res))
	expect(t, res[0], op.Moved, op.Unknown, op.Moved)
}

func TestDamagedDedupRow(t *testing.T) {
	key, value := dedupKey(1, 1, 0), []byte{stateFormat, 0, 0, 0, 0, 0, 0, 0, 1}
	for _, row := range []storetest.Pair{
		{Key: key[:len(key)-1], Value: value},
		{Key: key, Value: value[:8]},
		{Key: key, Value: make([]byte, 9)},
	} {
		if _, err := loadDedupTable(&rowList{rows: []storetest.Pair{row}}, 1); !errors.Is(err, mvcc.ErrDamaged) {
			t.Errorf("%x = %x: %v", row.Key, row.Value, err)
		}
	}
}

func TestIncarnationsShareTheRoomForResults(t *testing.T) {
	table := dedupTable{last: map[op.Timestamp]map[byte]uint64{}}
	for i := range op.Timestamp(128) {
		table.setLast(i+1, 0, 1)
	}
	expectEqual(t, "the limit", table.keptMax(), keptResultsBytes/2)
}
