package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// pushPaged pushes an element with a page of its own onto a list.
func pushPaged(key string) *op.ListPush {
	return &op.ListPush{Key: []byte(key), Elements: [][]byte{make([]byte, 1000)}}
}

// pagedBytes is the size that pushPaged adds to the flat encoding.
const pagedBytes = 1002

// The replaced head is not filed at version 2, so it outlasts the safe point.
func TestPastCollectionsNeedTheirPages(t *testing.T) {
	r, key := replicaAt(t, op.V2), []byte("list")
	r.one(pushPaged("list"))
	r.one(set("other", ""))
	r.one(&op.ListSet{Key: key, Element: bytes.Repeat([]byte{1}, 1000)})
	replaced, want := r.now, append([]byte{collection.FlatFormat, 0xe8, 7}, make([]byte, 1000)...)
	for _, safe := range []op.Timestamp{replaced - 1, replaced} {
		r.safePoint(safe)
		lost := safe == replaced
		old := r.read(&op.GetRaw{Key: key, AtRev: 1, Values: true})
		if (old.Status == op.Collected) != lost || bytes.Equal(old.Value, want) == lost {
			t.Errorf("safe point %d: revision 1 has status %d and %d bytes", safe, old.Status, len(old.Value))
		}
		items := r.read(&op.History{Key: key, Limit: 9}).Items
		if items[0].Lost || items[0].Value[3] != 1 || items[1].Lost != lost || bytes.Equal(items[1].Value, want) == lost {
			t.Errorf("safe point %d: the history has %d bytes, then %d", safe, len(items[0].Value), len(items[1].Value))
		}
	}
}

func TestWholeValueIsOmittedAboveItsLimit(t *testing.T) {
	const size = 1 + pagedBytes
	r := replicaAt(t, op.V3)
	r.one(pushPaged("list"))
	for limit, want := range map[uint32]int{0: size, size: size, size - 1: 0} {
		res := r.read(&op.GetRaw{Key: []byte("list"), Values: true, FlatBytesMax: limit})
		if len(res.Value) != want || res.Key().OmittedBytes != int64(size-want) {
			t.Errorf("limit %d: %d bytes, and %d omitted", limit, len(res.Value), res.Key().OmittedBytes)
		}
	}
}

func TestWholeValuesFillAPage(t *testing.T) {
	const item = 1 + 1 + pagedBytes
	r := replicaAt(t, op.V3)
	r.one(pushPaged("a"))
	first := r.now
	r.one(&op.Multi{Ops: []op.Op{pushPaged("b"), pushPaged("c")}})
	for limit, want := range map[uint32]struct {
		scanned, changes int
		upTo             op.Timestamp
	}{item: {1, 1, first}, item + 1: {2, 3, r.now}} {
		res := r.read(&op.Scan{Space: op.SpaceKey, ByName: true, Values: true, Limit: 9, MaxBytes: limit})
		if len(res.Items) != want.scanned || !bytes.Equal(res.Next.Name, res.Items[want.scanned-1].Key) {
			t.Errorf("limit %d: the scan has %d items and continues after %+v", limit, len(res.Items), res.Next)
		}
		res = r.read(&op.Changes{Space: op.SpaceKey, Limit: 9, MaxBytes: limit})
		if len(res.Items) != want.changes || res.TS != want.upTo || len(res.Items[0].Value) != item-1 {
			t.Errorf("limit %d: %d changes up to %d, want %+v", limit, len(res.Items), res.TS, want)
		}
	}
}

func TestReadsSinceTheSafePoint(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.one(set("a", "1"))
	safe := r.now
	r.safePoint(safe)
	for since, want := range map[op.Timestamp]op.Status{safe - 1: op.Collected, safe: op.OK} {
		export := op.Export{Space: op.SpaceKey, Since: since}
		for _, o := range []op.Op{&op.Changes{Space: op.SpaceKey, Since: since}, &export, &op.ExportVersions{Export: export}} {
			if got := r.read(o).Status; got != want {
				t.Errorf("%T since %d, with the safe point %d: status %d, want %d", o, since, safe, got, want)
			}
		}
		if _, ok := r.ReadCachedAt(since, []op.Op{get("a")}, nil); ok != (want == op.OK) {
			t.Errorf("the cache serves a read at %d: %v", since, ok)
		}
	}
}

func TestExportPageEndsAtItsSize(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.do(RequestBatch{set("b", "1"), set("c", "2"), set("a", "3")})
	rowBytes := uint32(len(r.read(&op.Export{Space: op.SpaceKey, MaxBytes: 1 << 20}).Value) / 3)
	for limit, want := range map[uint32]string{0: "b", rowBytes: "b", rowBytes + 1: "c"} {
		res := r.read(&op.Export{Space: op.SpaceKey, MaxBytes: limit})
		if res.Next == nil || string(res.Next.Name) != want {
			t.Errorf("a page of %d bytes ends at %+v, want %s", limit, res.Next, want)
		}
	}
}

func TestFindIntentsOfOneTransaction(t *testing.T) {
	r := replicaAt(t, op.V3)
	prewrite := func(txn op.TxnID, keys ...string) {
		o := &op.Prewrite{Txn: txn, Primary: op.Key([]byte(keys[0]))}
		for _, key := range keys {
			o.Writes = append(o.Writes, writeOf(key, ""))
		}
		expect(t, r.do(RequestBatch{o}), op.OK)
	}
	prewrite(1, "hello", "b", "c", "foo") // in slot order
	prewrite(2, "bar")
	for want, o := range map[string]*op.FindIntents{
		"[hello b c foo]": {Txn: 1},
		"[b c]":           {Txn: 1, From: at("b"), To: at("foo")},
		"[bar]":           {Txn: 2},
	} {
		var got []string
		for _, n := range r.read(o).Txn.Names {
			got = append(got, string(n.Key))
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%+v found %q, want %s", o, got, want)
		}
	}

	const keyBytes, fitting = 4096 - mvcc.RowBytes, foundBytesMax / 4096
	var long []string
	for i := range fitting + 1 {
		long = append(long, fmt.Sprintf("%0*d", keyBytes, i))
	}
	for keys := range slices.Chunk(long, 32) {
		prewrite(3, keys...)
	}
	if got := len(r.read(&op.FindIntents{Txn: 3}).Txn.Names); got != fitting {
		t.Errorf("found %d long names, want %d", got, fitting)
	}
}

// Each half of a split counts its own keys and expiry times, by database.
func TestKeyCountsAfterASplit(t *testing.T) {
	left := replicaAt(t, op.V3)
	split := op.Position{Slot: op.Slots / 2}
	var want [2][op.Databases]DatabaseCounts
	for i := range 60 {
		db := op.DB(i % 3)
		o := &op.Set{Key: db.Qualify(fmt.Append(nil, i))}
		counts := &want[op.Slot(o.Key)/split.Slot][db]
		counts.Keys++
		if i%2 == 0 {
			o.Expiry = op.Expiry{Mode: op.ExpiryAt, Milli: 2e12}
			counts.Expiring++
			counts.MeanExpiry = 2e12
		}
		left.do(RequestBatch{o, &op.SeqNext{Name: o.Key, Count: 1}})
	}
	left.split(2, split, three...)
	right := left.child(2)
	for i, r := range []*replica{left, right} {
		recount, err := r.Recount()
		r.must(err)
		r.one(recount)
		r.must(CountExpiries(t.Context(), r.store, []*Machine{r.Machine}))
		counts, err := CountKeys(r.Machine)
		if err != nil || !counts.Complete || counts.Databases != want[i] {
			t.Errorf("partition %d has %+v, %v; want %+v", r.ID(), counts, err, want[i])
		}
		whole := op.Count{Space: op.SpaceKey, From: counts.From, To: counts.To}
		for _, at := range []op.Timestamp{mvcc.Latest, r.now} {
			if got := r.readAt(at, &op.CountDatabase{Count: whole, DB: 1}).Int; got != want[i][1].Keys {
				t.Errorf("at %d, partition %d counts %d keys in database 1, want %d", at, r.ID(), got, want[i][1].Keys)
			}
		}
	}
}

func TestVersion3CountsExistingKeysAgain(t *testing.T) {
	for keys := range 2 {
		r := replicaAt(t, op.V2)
		r.do(RequestBatch{set("a", "1")}[:keys])
		r.rules = op.V3
		r.do()
		if got := r.State().Uncounted; got != (keys > 0) {
			t.Errorf("with %d keys, a count is due: %v", keys, got)
		}
	}
}

func TestMetaEntryMustHaveItsFormatAndVersion(t *testing.T) {
	for _, v := range [][]byte{{metaFormat, 0, 0, 0, 0, 0, 0, 0}, {metaFormat + 1, 0, 0, 0, 0, 0, 0, 0, 1}} {
		if _, _, err := parseMetaEntry(v); !errors.Is(err, mvcc.ErrDamaged) {
			t.Errorf("%x: %v, want %v", v, err, mvcc.ErrDamaged)
		}
	}
}

func TestRangeChangeGained(t *testing.T) {
	upTo := func(slot uint16) State { return State{From: op.Position{Slot: 1}, To: op.Position{Slot: slot}} }
	for _, c := range []struct {
		before, now State
		want        string
	}{
		{upTo(5), upTo(9), "5-9"}, {upTo(5), upTo(0), "5-0"}, {State{Empty: true}, upTo(5), "1-5"},
		{upTo(5), upTo(5), ""}, {upTo(9), upTo(5), ""}, {upTo(0), upTo(5), ""}, {upTo(5), State{Empty: true}, ""},
	} {
		got, change := "", RangeChange{Before: c.before}
		if from, to, some := change.Gained(&c.now); some {
			got = fmt.Sprint(from.Slot, "-", to.Slot)
		}
		if got != c.want {
			t.Errorf("from %v to %v, the partition has gained %q, want %q", c.before.To, c.now.To, got, c.want)
		}
	}
}

func TestFindIntentsOfALock(t *testing.T) {
	r := replicaAt(t, op.V3)
	id, grant := r.now, &op.LockAcquire{Name: testLock, Owner: ownerName(0), TTLMilli: 100}
	r.one(&op.Prepare{Ops: []op.Op{set("a", ""), grant}, Txn: id, Primary: op.Lock(testLock)})
	expectEqual(t, "intents", len(r.read(&op.FindIntents{Txn: id}).Txn.Names), 2)
}
