package fsm

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// big is a value of the maximum size.
var big = bytes.Repeat([]byte("v"), 4<<20)

// until retries rejected operations, as the router does, and returns the number of entries needed.
func (r *replica) until(ops ...op.Op) (entries int, last op.Result) {
	r.t.Helper()
	for len(ops) > 0 {
		res := r.do(RequestBatch(ops))
		entries++
		for len(res) > 0 && res[0].Status != op.Again {
			last = res[0]
			res, ops = res[1:], ops[1:]
		}
		if entries > 1000 {
			r.t.Fatal("no progress")
		}
	}
	return entries, last
}

// A small entry can cause large writes. Writes that exceed a storage batch would stop every
// replica.
func TestSmallEntriesWithLargeWrites(t *testing.T) {
	longtest.SkipIfShort(t)
	storetest.AllowLargeBatches(t)
	r := newReplica(t, op.Position{}, op.Position{})
	var expire, app []op.Op
	for i := range 3 {
		key := fmt.Appendf(nil, "k%d", i)
		r.one(&op.Set{Key: key, Value: big[:len(big)-3]})
		expire = append(expire, &op.Expire{Key: key, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1 << 30}})
		app = append(app, &op.AppendTo{Key: key, Value: []byte("z"), MaxBytes: 4 << 20})
	}
	for _, ops := range [][]op.Op{expire, app} {
		if n, _ := r.until(ops...); n != 3 {
			t.Errorf("%T took %d entries", ops[0], n)
		}
	}
	if got := r.read(get("k2")); len(got.Value) != len(big)-2 || got.ExpireAt == 0 {
		t.Errorf("k2 has %d bytes, expires at %d", len(got.Value), got.ExpireAt)
	}
	// In one Multi they can never fit, so it is refused.
	before := storetest.Pairs(t, r.store, storage.KindCurrent)
	if res := r.one(&op.Multi{Ops: app}); res.Status != op.TooLarge {
		t.Errorf("a Multi: %+v", res)
	}
	if d := storetest.Difference(before, storetest.Pairs(t, r.store, storage.KindCurrent)); d != "" {
		t.Errorf("changed: %s", d)
	}
	// The largest value still fits as the last entry of a full batch.
	var entries []LogEntry
	for i := range 200 {
		entries = append(entries, r.entry(RequestBatch{&op.Set{Key: fmt.Appendf(nil, "f%d", i), Value: big[:7000]}}))
	}
	for i := range 3 {
		entries = append(entries, r.entry(RequestBatch{&op.Set{Key: fmt.Appendf(nil, "k%d", i), Value: big}}))
	}
	if _, err := r.Apply(entries); err != nil {
		t.Fatal(err)
	}
}

// The write limit counts each entry alone, so batch boundaries do not affect results.
func TestBudgetDoesNotDependOnBatches(t *testing.T) {
	storetest.AllowLargeBatches(t)
	batches := []RequestBatch{{&op.Set{Key: []byte("a"), Value: big[:3<<20]}}}
	for i := range 4 {
		batches = append(batches, RequestBatch{&op.Set{Key: fmt.Appendf(nil, "b%d", i), Value: big[:400<<10]}})
	}
	var want []byte
	for _, before := range []int{0, 1, 50} {
		r := newReplica(t, op.Position{}, op.Position{})
		var entries []LogEntry
		for i := range before {
			entries = append(entries, r.entry(RequestBatch{&op.Set{Key: fmt.Appendf(nil, "x%d", i), Value: big[:8000]}}))
		}
		r.now = 5000
		entries = append(entries, r.entry(batches...))
		res, err := r.Apply(entries)
		if err != nil {
			t.Fatal(err)
		}
		got := encoded(res[before])
		if want == nil {
			want = got
			expect(t, res[before], op.OK, op.OK, op.OK, op.OK, op.Again)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("after %d entries: %v", before, statuses(res[before]))
		}
	}
}

// Transactions with large values, and with too many intents to resolve in one entry.
func TestLargeTransactions(t *testing.T) {
	storetest.AllowLargeBatches(t)
	r := newReplica(t, op.Position{}, op.Position{})
	home := op.Key([]byte("home"))
	o := &op.Prewrite{Txn: r.now, Primary: home, AtPrimary: true, Deadline: op.MaxTimestamp, Writes: []op.Write{{Name: home, Type: 1, Value: big}}}
	if res := r.one(o); !res.Done {
		t.Fatalf("%+v", res)
	}
	if n, _ := r.until(&op.CommitRecord{Txn: o.Txn, Primary: home, At: r.now + 1}, &op.Resolve{Txn: o.Txn, Names: []op.Name{home}, Committed: true, At: r.now + 1}); n > 2 {
		t.Errorf("took %d entries", n)
	}
	if got := r.read(get("home")); !bytes.Equal(got.Value, big) {
		t.Errorf("home has %d bytes", len(got.Value))
	}
	// A prewrite that exceeds an entry is refused and writes no intent.
	o = &op.Prewrite{Txn: r.now, Primary: home, Writes: []op.Write{{Name: op.Key([]byte("a")), Value: big}, {Name: op.Key([]byte("b")), Value: big}}}
	if res := r.one(o); res.Status != op.TooLarge {
		t.Errorf("%+v", res)
	}
	if n := len(storetest.Pairs(t, r.store, storage.KindIntent)); n != 0 {
		t.Errorf("%d intents", n)
	}
	// The record lists more keys than fit into one stored value.
	o = &op.Prewrite{Txn: r.now, Primary: home, AtPrimary: true, Deadline: op.MaxTimestamp}
	for i := range 200 {
		o.Names = append(o.Names, op.Key(append(fmt.Appendf(nil, "%d", i), big[:8<<10]...)))
	}
	if res := r.one(o); res.Status != op.TooLarge {
		t.Errorf("%+v", res)
	}
	manyIntents(t, r)
}

// manyIntents writes intents in several entries and resolves them with one operation.
func manyIntents(t *testing.T, r *replica) {
	txn := r.now
	var names []op.Name
	for i := range 6 {
		n := op.Key(fmt.Appendf(nil, "m%d", i))
		names = append(names, n)
		if res := r.one(&op.Prewrite{Txn: txn, Primary: names[0], Writes: []op.Write{{Name: n, Type: 1, Value: big[:1<<20]}}}); !res.Done {
			t.Fatalf("%+v", res)
		}
	}
	at, done, n := r.now+1, false, int64(0)
	for rounds := 0; !done; rounds++ {
		res := r.one(&op.Resolve{Txn: txn, Names: names, Committed: true, At: at})
		if n += res.Int; res.Status != op.OK || rounds > 3 {
			t.Fatalf("round %d: %+v", rounds, res)
		}
		done = res.Done
	}
	if left := len(storetest.Pairs(t, r.store, storage.KindIntent)); n != 6 || left != 0 {
		t.Errorf("%d resolved, %d left", n, left)
	}
}

func TestDeleteRangeIsBounded(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	for i := range 40 {
		var u RequestBatch
		for j := range 100 {
			u = append(u, &op.Set{Key: fmt.Appendf(nil, "%d-%d", i, j), Value: big[:1000]})
		}
		r.do(u)
	}
	o := &op.DeleteRange{Space: op.SpaceKey, UpTo: r.now, Limit: 1 << 30}
	pages, n := 0, int64(0)
	for more := true; more; pages++ {
		res := r.one(o)
		if res.Status != op.OK || res.Int == 0 {
			t.Fatalf("page %d: %+v", pages, res)
		}
		if n += res.Int; res.Next != nil {
			o.From = *res.Next
		}
		more = res.Next != nil
	}
	if n != 4000 || pages < 3 || r.State().Live[op.SpaceKey] != 0 {
		t.Errorf("%d deleted in %d pages, %d live", n, pages, r.State().Live[op.SpaceKey])
	}
}

// A small operation can rewrite a large transaction record. Many of them in one entry exceed its
// write limit.
func TestManyLargeRecords(t *testing.T) {
	storetest.AllowLargeBatches(t)
	r := newReplica(t, op.Position{}, op.Position{})
	home, deadline := op.Key([]byte("home")), op.Timestamp(1<<30)
	var decide, push, abort []op.Op
	for i := range 36 {
		o := &op.Prewrite{Txn: r.now, Primary: home, AtPrimary: true, Deadline: deadline}
		for k := range 60 {
			o.Names = append(o.Names, op.Key(append(fmt.Appendf(nil, "%d", k), big[:8<<10]...)))
		}
		if res := r.one(o); !res.Done {
			t.Fatalf("%+v", res)
		}
		switch i % 3 {
		case 0:
			decide = append(decide, &op.CommitRecord{Txn: o.Txn, Primary: home, At: r.now})
		case 1:
			abort = append(abort, &op.PushTxn{Txn: o.Txn, Primary: home, Abort: true})
		default:
			push = append(push, &op.PushTxn{Txn: o.Txn, Primary: home})
		}
	}
	for _, ops := range [][]op.Op{decide, abort, push} {
		if _, last := r.until(ops...); !last.Done {
			t.Errorf("%T: %+v", ops[0], last)
		}
		r.now = deadline // the last transactions are now overdue
	}
}

// An intent that is too large to resolve in an entry of its own must be refused. It would block its
// key permanently.
func TestEveryIntentCanBeResolved(t *testing.T) {
	longtest.SkipIfShort(t)
	storetest.AllowLargeBatches(t)
	laid := 0
	for _, bytes := range []int{1 << 10, 4 << 10, 8 << 10} {
		n := op.Key(big[:bytes])
		for _, o := range []op.Op{
			&op.Prewrite{Txn: 2000, Primary: n, Writes: []op.Write{{Name: n, Type: 1, Value: big}}},
			&op.Prepare{Txn: 2000, Primary: n, Ops: []op.Op{&op.Set{Key: n.Key, Value: big}}},
		} {
			r := newReplica(t, op.Position{}, op.Position{})
			r.one(&op.Set{Key: n.Key, Value: big})
			r.now = 2000
			if res := r.one(o); !res.Done {
				if res.Status != op.TooLarge {
					t.Errorf("a name of %d bytes, %T: %+v", bytes, o, res)
				}
				continue
			}
			laid++
			if res := r.one(&op.Resolve{Txn: 2000, Names: []op.Name{n}, Committed: true, At: r.now}); !res.Done || res.Int != 1 {
				t.Errorf("a name of %d bytes, %T: the intent stays: %+v", bytes, o, res)
			}
		}
	}
	if laid == 0 {
		t.Error("no intent was written")
	}
}

// A small entry can read more than fits into memory, so its results are limited. Later operations
// get Again, and a Multi that is too large by itself is refused.
func TestResultsOfAnEntryAreBounded(t *testing.T) {
	storetest.AllowLargeBatches(t)
	r := newReplica(t, op.Position{}, op.Position{})
	r.one(&op.Set{Key: []byte("big"), Value: big[:3<<20]})
	ops := []op.Op{set("x", "1")}
	for range 1000 {
		ops = append(ops, get("big"))
	}
	ops = append(ops, set("x", "2"))
	res := r.do(RequestBatch(ops))
	resultBytes := 0
	for i := range res {
		resultBytes += len(res[i].Value)
	}
	if res[0].Status != op.OK || resultBytes == 0 || resultBytes > ResultBytesMax || res[len(res)-1].Status != op.Again {
		t.Errorf("%d result bytes, and the last result has status %d", resultBytes, res[len(res)-1].Status)
	}
	if res := r.one(&op.Multi{Ops: ops}); res.Status != op.TooLarge {
		t.Errorf("a Multi: status %d", res.Status)
	}
	if got := r.read(get("x")); string(got.Value) != "1" {
		t.Errorf("x is %s", got.Value)
	}
}

// A Multi that changes many large values is refused before all of them are in memory.
func TestChangedValuesAreNotAllHeld(t *testing.T) {
	longtest.SkipIfShort(t)
	storetest.AllowLargeBatches(t)
	const values = 24
	r := newReplica(t, op.Position{}, op.Position{})
	var expire, app []op.Op
	for i := range values {
		key := fmt.Append(nil, i)
		r.one(&op.Set{Key: key, Value: big[:len(big)-1]})
		expire = append(expire, &op.Expire{Key: key, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1 << 30}})
		app = append(app, &op.AppendTo{Key: key, Value: []byte("z"), MaxBytes: 4 << 20})
	}
	r.restart() // The allocations of a background flush would be counted too.
	allocated := func(ops []op.Op) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		expectEqual(t, "status", r.one(&op.Multi{Ops: ops}).Status, op.TooLarge)
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	for _, ops := range [][]op.Op{expire, app} {
		took := allocated(ops)
		for try := 0; try < 10 && took > 8*heldBytesMax; try++ { // A compaction may be running.
			took = allocated(ops)
		}
		if took > 8*heldBytesMax {
			t.Errorf("%T: %d MiB", ops[0], took>>20)
		}
	}
}

// A prepared part has room for large values that it only reads, replaces or deletes.
func TestPreparedLargeValues(t *testing.T) {
	storetest.AllowLargeBatches(t)
	r := newReplica(t, op.Position{}, op.Position{})
	for _, ops := range [][]op.Op{
		{&op.Get{Key: []byte("a")}, &op.Get{Key: []byte("b")}},
		{&op.Set{Key: []byte("a"), Value: big}},
		{&op.Delete{Key: []byte("a")}, &op.Delete{Key: []byte("b")}, &op.Delete{Key: []byte("c")}},
	} {
		for _, key := range []string{"a", "b", "c"} {
			r.one(&op.Set{Key: []byte(key), Value: big})
		}
		txn := r.now
		res := r.one(&op.Prepare{Txn: txn, Primary: op.Key([]byte("home")), Ops: ops})
		if !res.Done || len(res.Txn.Names) != len(ops) {
			t.Fatalf("%T: status %d", ops[0], res.Status)
		}
		if res = r.one(&op.Resolve{Txn: txn, Names: res.Txn.Names, Committed: true, At: r.now}); !res.Done {
			t.Errorf("%T: %+v", ops[0], res)
		}
	}
}

// emptyBatch returns the batch of an entry with the given length. It is never committed.
func (r *replica) emptyBatch(entryBytes int) *entryBatch {
	b := r.store.NewBatch()
	r.t.Cleanup(b.Discard)
	r.applier.entry = &LogEntry{Data: make([]byte, entryBytes)}
	return r.applier.entryBatch(b)
}

// The limits of an entry decide its results, so all releases must agree on them to the byte.
func TestExactWriteLimit(t *testing.T) {
	r, key := replicaAt(t, op.V3), storage.AppendCurrent(nil, op.Key([]byte("a")))
	for _, c := range []struct {
		rules             op.ClusterVersion
		entryBytes, limit int
	}{
		{op.V1, longEntryBytes, EntryWriteBytesMax},
		{op.V2, longEntryBytes - 1, EntryWriteBytesMax},
		{op.V2, longEntryBytes, EntryWriteBytesMax + batchBytesMax},
	} {
		b := r.emptyBatch(c.entryBytes)
		b.writer.Version = c.rules
		b.Set(key, []byte("value"))
		b.Delete(key)
		bypassCache{b}.Delete(key)
		room := c.limit - 3*(len(key)+mvcc.RowBytes) - len("value")
		if !b.fits(room) || b.fits(room+1) {
			t.Errorf("%+v: the room is not %d bytes", c, room)
		}
	}
}

func TestExactResultLimit(t *testing.T) {
	for _, c := range []struct {
		earlier, bytes int
		want           op.Status
	}{{0, ResultBytesMax + 1, op.OK}, {1, ResultBytesMax - 1, op.OK}, {1, ResultBytesMax, op.Again}} {
		b := entryBatch{resultBytes: c.earlier}
		if res, err := b.bounded(op.Result{}, b.checkResultRoom(c.bytes)); err != nil || res.Status != c.want {
			t.Errorf("%+v: status %d, %v", c, res.Status, err)
		}
	}
}

func TestWhichEntriesShareABatch(t *testing.T) {
	r, short := replicaAt(t, op.V3), &LogEntry{}
	b := r.emptyBatch(0).Batch
	expectEqual(t, "a long entry", joinsBatch(b, &LogEntry{Data: make([]byte, longEntryBytes)}), false)
	for i := range batchKeysMax {
		if !joinsBatch(b, short) {
			t.Fatalf("a batch is full with %d keys and %d bytes", b.Len(), b.Bytes())
		}
		b.Delete([]byte{byte(storage.KindMeta), byte(i >> 8), byte(i)})
	}
	expectEqual(t, "after many keys", joinsBatch(b, short), false)

	batches := 0
	r.Observe(func([]mvcc.Change) { batches++ })
	var log []LogEntry
	for _, valueBytes := range []int{1, 1, longEntryBytes, 1} {
		log = append(log, r.entry(RequestBatch{&op.Set{Key: []byte("a"), Value: make([]byte, valueBytes)}}))
	}
	_, err := r.Apply(log)
	r.must(err)
	expectEqual(t, "batches", batches, 2)
}
