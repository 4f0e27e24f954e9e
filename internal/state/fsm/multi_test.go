package fsm

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc/storetest"
)

func TestMultiIsOneVersion(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.one(set("a", "1"))
	res := r.one(&op.Multi{Ops: []op.Op{
		&op.Incr{Key: []byte("a"), Delta: 4}, get("a"), &op.Delete{Key: []byte("a")}, get("a"), set("a", "x"),
		&op.Incr{Key: []byte("a"), Delta: 1}, set("b", "1"), &op.Delete{Key: []byte("b")},
	}})
	expect(t, res.Sub, op.OK, op.OK, op.OK, op.OK, op.OK, op.NotInteger, op.OK, op.OK)
	if !res.Done || string(res.Sub[1].Value) != "5" || res.Sub[3].Found {
		t.Errorf("%+v", res)
	}
	got := r.read(&op.History{Key: []byte("a"), Limit: 9}).Items
	if len(got) != 2 || got[0].Rev != 2 || string(got[0].Value) != "x" || got[0].TS != 1009 || string(got[1].Value) != "1" {
		t.Errorf("the versions are %+v", got)
	}
	if n := len(storetest.Pairs(t, r.store, storage.KindCurrent)); n != 1 || r.State().Live[op.SpaceKey] != 1 {
		t.Errorf("%d names, %d live", n, r.State().Live[op.SpaceKey])
	}
}

// A Multi that is rejected on its last key has changed no key.
func TestMultiIsAtomic(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{Slot: 8000})
	blocked := op.Key([]byte("hello"))
	r.one(&op.Prewrite{Txn: 1, Primary: blocked, Writes: []op.Write{{Name: blocked}}})
	before := storetest.Pairs(t, r.store, storage.KindCurrent, storage.KindExpiry)
	for last, want := range map[string]op.Status{"hello": op.Blocked, "foo": op.Moved} {
		res := r.one(&op.Multi{Ops: []op.Op{set("bar", "1"), &op.SeqNext{Name: []byte("bar"), Count: 1}, set(last, "1")}})
		if res.Status != want || res.Done || len(res.Sub) > 0 {
			t.Errorf("%s: %+v", last, res)
		}
		res = r.one(&op.Multi{Ops: []op.Op{set("bar", "1")}, Watches: []op.ReadVersion{{Name: op.Key([]byte(last))}}})
		if res.Status != want {
			t.Errorf("a watch of %s: %+v", last, res)
		}
	}
	if d := storetest.Difference(before, storetest.Pairs(t, r.store, storage.KindCurrent, storage.KindExpiry)); d != "" {
		t.Errorf("changed: %s", d)
	}
}

func TestMultiWatches(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	seen := func(key string) op.ReadVersion {
		v := r.read(&op.Version{Name: op.Key([]byte(key))})
		return op.ReadVersion{Name: op.Key([]byte(key)), TS: v.TS, Live: v.Found}
	}
	run := func(watches ...op.ReadVersion) bool {
		res := r.one(&op.Multi{Ops: []op.Op{&op.Incr{Key: []byte("n"), Delta: 1}}, Watches: watches})
		if res.Status != op.OK || res.Done != (len(res.Sub) == 1) {
			t.Errorf("%+v", res)
		}
		return res.Done
	}
	r.one(set("a", "1"))
	r.one(&op.Set{Key: []byte("e"), Value: []byte("1"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1}})
	a, e, none := seen("a"), seen("e"), seen("none")
	if !e.Live || !run(a, e, none) || !run(none) || !run(a) {
		t.Error("watches that hold were refused")
	}
	r.now += 4096 // e expires, without a new version
	if run(a, e) {
		t.Error("an expiry is no change")
	}
	r.one(set("a", "1"))
	if run(a) {
		t.Error("a write of the same value is no change")
	}
	r.one(set("none", "1"))
	r.one(&op.Delete{Key: []byte("none")})
	if run(none) {
		t.Error("written and deleted again is no change")
	}
	if got := r.read(get("n")); string(got.Value) != "3" {
		t.Errorf("n is %s", got.Value)
	}
}

// Locks acquired in one Multi get distinct tokens, ordered between earlier and later ones.
func TestTokensInMulti(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	lock := func(name, owner string) *op.LockAcquire {
		return &op.LockAcquire{Name: []byte(name), Owner: []byte(owner), TTLMilli: 1000, Permits: 9}
	}
	last := r.one(lock("l", "o0")).Int
	for range 3 {
		ops := []op.Op{lock("l", "o1"), lock("l", "o2"), lock("m", "o1"), &op.LockBreak{Name: []byte("l"), AnyOwner: true}, lock("l", "o3")}
		res := r.one(&op.Multi{Ops: ops})
		for i, sub := range res.Sub {
			if i == 3 {
				continue
			}
			if !sub.Done || sub.Int <= last {
				t.Errorf("token %d after %d: %+v", sub.Int, last, sub)
			}
			last = sub.Int
		}
		r.one(&op.LockBreak{Name: []byte("l"), AnyOwner: true})
		r.one(&op.LockBreak{Name: []byte("m"), AnyOwner: true})
	}
	if got := r.one(lock("l", "o9")).Int; got <= last {
		t.Errorf("token %d after %d", got, last)
	}
}

// Every operation in a Multi gets a result, and an unsupported one does not stop the rest.
func TestMultiOfAnything(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.one(set("bar", "1"))
	ops := everyOp("bar")
	ops = append(ops, &op.TimestampBound{}, &op.MetaPut{}, &op.MetaGet{}, &op.MetaList{}, &op.Multi{})
	for _, o := range ops {
		before := r.now
		res := r.one(&op.Multi{Ops: []op.Op{set("first", "1"), o, set("last", "1")}})
		if res.Status != op.OK || !res.Done || len(res.Sub) != 3 || res.Sub[2].Status != op.OK || r.now != before+3 {
			t.Errorf("%T: %+v", o, res)
		}
		if runs := runsInMulti(o); runs == (res.Sub[1].Status == op.Unsupported) {
			t.Errorf("%T: status %d", o, res.Sub[1].Status)
		}
	}
	if res := r.one(&op.Multi{}); !res.Done || res.Status != op.OK {
		t.Errorf("an empty one: %+v", res)
	}
}

// runsInMulti reports whether an operation is supported inside a Multi.
func runsInMulti(o op.Op) bool {
	if g, ok := o.(*op.Get); ok {
		return g.AtRev == 0
	}
	return o.Kind() != op.KindHistory && o.Kind() <= op.KindSeqGet || o.Kind() == op.KindLockRenew || o.Kind() == op.KindSeqAlter
}

// A rejected Multi also rejects the rest of its request batch.
func TestMultiInRequestBatch(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{Slot: 8000})
	res := r.do(
		RequestBatch{&op.Multi{Ops: []op.Op{set("bar", "1"), set("foo", "1")}}, set("bar", "2")},
		RequestBatch{&op.Multi{Ops: []op.Op{set("hello", "1"), set("hello", "2")}}, get("hello")},
	)
	expect(t, res, op.Moved, op.Again, op.OK, op.OK)
	if res[3].TS != 1005 || string(res[3].Value) != "2" || r.State().Last != 1006 {
		t.Errorf("hello is %q at %d, the last timestamp %d", res[3].Value, res[3].TS, r.State().Last)
	}
}

func TestCommitMulti(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{Slot: 8000})
	r.rules = op.V3
	for _, c := range []struct {
		what      string
		change    func(*op.CommitMulti)
		status    op.Status
		committed bool
	}{
		{"a changed watch", func(o *op.CommitMulti) { o.Watches = []op.ReadVersion{{Name: o.Primary, TS: 1}} }, op.OK, false},
		{"a foreign primary", func(o *op.CommitMulti) { o.Primary = op.Key([]byte("foo")) }, op.Moved, false},
		{"after the deadline", func(o *op.CommitMulti) { o.Deadline-- }, op.Aborted, false},
		{"at the deadline", func(*op.CommitMulti) {}, op.OK, true},
	} {
		o := &op.CommitMulti{Ops: []op.Op{set("b", "1"), incr("b")}, Txn: r.now, Primary: op.Key([]byte("b"))}
		o.Deadline = r.now + op.Timestamp(op.Timestamps(o))
		c.change(o)
		res := r.one(o)
		value, record := r.read(get("b")), r.read(&op.TxnRead{Primary: o.Primary, Txn: o.Txn})
		if res.Status != c.status || res.Done != c.committed || value.Found != c.committed || record.Found != c.committed {
			t.Fatalf("%s: status %d, done %v, written %v, recorded %v", c.what, res.Status, res.Done, value.Found, record.Found)
		}
		if c.committed && (value.TS != r.now || record.Txn.At != r.now) {
			t.Errorf("written at %d and committed at %d, want %d", value.TS, record.Txn.At, r.now)
		}
	}
}

func TestFailedPreconditionDiscardsEarlierWrites(t *testing.T) {
	r := replicaAt(t, op.V3)
	multi := op.Multi{Ops: []op.Op{set("b", "1"), &op.LockHeld{Name: testLock, Token: 1}}}
	for _, o := range []op.Op{&multi, &op.Prepare{Multi: multi, Txn: r.now, Primary: op.Key([]byte("b"))}} {
		if res := r.one(o); res.Done || len(storetest.Pairs(t, r.store, storage.KindCurrent)) > 0 {
			t.Errorf("%T: done %v, and the store has\n%s", o, res.Done, storetest.Dump(t, r.store))
		}
	}
}

func TestPreparedPipeline(t *testing.T) {
	r, b := replicaAt(t, op.V3), op.Key([]byte("b"))
	r.rules = op.V3
	r.one(set("b", "0"))
	id, first := r.now, r.now+1
	ops := []op.Op{incr("b"), incr("b"), &op.Pipeline{Name: b, Behind: []uint32{1, 0}}}
	res := r.one(&op.Prepare{Ops: ops, Txn: id, Primary: b, Part: &op.Part{Anchors: []op.Name{b}, Deadline: id + 9}})
	if !res.Done || res.Sub[2].TS != first || res.Txn.At != r.now {
		t.Fatalf("the commands from %d to %d returned %+v", first, r.now, res)
	}
	expectEqual(t, "a read before the pipeline", string(r.readAt(id, get("b")).Value), "0")
	commit := r.now + 9
	r.one(&op.Resolve{Txn: id, Names: []op.Name{b}, Committed: true, At: commit})
	expectEqual(t, "after the first command", string(r.readAt(commit-1, get("b")).Value), "1")
	expectEqual(t, "after the second", string(r.readAt(commit, get("b")).Value), "2")
}

// No watch protects a buffered write outside a commit.
func TestBufferedWriteNeedsACommit(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.rules = op.V11
	write := &op.BufferedWrite{Write: op.Write{Name: op.Key([]byte("a")), Type: op.TypeString, Value: []byte("1")}}
	expect(t, []op.Result{r.one(write), r.one(&op.Multi{Ops: []op.Op{write}}).Sub[0]}, op.Unsupported, op.Unsupported)
	if r.read(get("a")).Found {
		t.Error("the key was written")
	}
}

func TestExtendTxn(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.rules = op.V11
	primary, id := op.Key([]byte("a")), r.now
	extend := func(milli int64) *op.TxnState {
		r.one(&op.ExtendTxn{Txn: id, Primary: primary, Milli: milli, Limit: id.Add(100)})
		return r.read(&op.TxnRead{Txn: id, Primary: primary}).Txn
	}
	expectEqual(t, "the status without a record", extend(50).Status, 0)
	r.one(&op.Prewrite{Txn: id, Primary: primary, AtPrimary: true, Deadline: id.Add(10)})
	expectEqual(t, "a shorter time", extend(1).Deadline, id.Add(10))
	r.now = id.Add(20)
	want := (r.now + 1).Add(30)
	expectEqual(t, "an overdue record", extend(30).Deadline, want)
	expectEqual(t, "beyond the limit", extend(500).Deadline, id.Add(100))
	r.one(&op.PushTxn{Txn: id, Primary: primary, Abort: true})
	expectEqual(t, "an aborted record", extend(500).Status, op.TxnAborted)
}
