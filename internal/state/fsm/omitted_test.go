package fsm

import (
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// sizeReader counts the bytes that point reads return.
type sizeReader struct {
	mvcc.Reader
	bytes int
}

func (s *sizeReader) Get(key []byte) ([]byte, bool, error) {
	value, found, err := s.Reader.Get(key)
	s.bytes += len(value)
	return value, found, err
}

// readSized returns the result of a read, and the number of bytes that it has loaded.
func (r *replica) readSized(at op.Timestamp, o op.Op) (op.Result, int) {
	snap := r.store.Snapshot()
	defer snap.Close()
	sized := &sizeReader{Reader: snap}
	res, err := r.Read(sized, at, o)
	r.must(err)
	return res, sized.bytes
}

const longBytes = 100_000

// describe formats what the reads of a key have in common. size is the length of its value.
func describe(res *op.Result, size int) string {
	return fmt.Sprint(res.Status, res.Found, res.Rev, res.TS, res.Key().Type, res.Key().Lease, size)
}

// expectSameWithoutValue compares the reads that omit the value of a string with one that loads it.
func (r *replica) expectSameWithoutValue(at op.Timestamp, key []byte) {
	r.t.Helper()
	read := func(o op.Op) *op.Result {
		res, loaded := r.readSized(at, o)
		if loaded > longBytes/10 {
			r.t.Errorf("%T%+v at %d has loaded %d bytes", o, o, at, loaded)
		}
		return &res
	}
	whole, _ := r.readSized(at, &op.GetRaw{Key: key, Values: true})
	size, what := len(whole.Value), fmt.Sprintf("%s at %d", key, at)
	bare := read(&op.GetRaw{Key: key})
	expectEqual(r.t, what, describe(bare, size), describe(&whole, size))
	expectEqual(r.t, what, fmt.Sprint(bare.ExpireAt, bare.Key()), fmt.Sprint(whole.ExpireAt, whole.Key()))
	short := read(&op.GetRaw{Key: key, Values: true, StringBytesMax: 44})
	expectEqual(r.t, what, describe(short, len(short.Value)+int(short.Key().OmittedBytes)), describe(&whole, size))
	length := read(&op.StringLength{Key: key})
	expectEqual(r.t, what, fmt.Sprint(length.Status, length.Found, length.Int), fmt.Sprint(whole.Status, whole.Found, size))

	full, _ := r.readSized(at, &op.Version{Name: op.Key(key), Full: true})
	lazy := read(&op.Version{Name: op.Key(key), Full: true, StringBytesMax: 44})
	expectEqual(r.t, what, describe(lazy, len(lazy.Value)+int(lazy.Key().OmittedBytes)), describe(&full, len(full.Value)))
	seen := read(&op.Version{Name: op.Key(key)})
	expectEqual(r.t, what, fmt.Sprint(seen.Status, seen.Found, seen.TS), fmt.Sprint(full.Status, full.Found, full.TS))
}

func TestReadsWithoutTheValue(t *testing.T) {
	r := replicaAt(t, op.V10)
	var times []op.Timestamp
	for _, size := range []int{0, 1, 2, 44, 45, 1024, 1025, longBytes, 600_000} {
		value := make([]byte, size)
		for _, o := range []op.Op{
			&op.Set{Key: []byte("k"), Value: value, Lease: 7},
			&op.Set{Key: []byte("k"), Value: value, NoRev: true},
			&op.Delete{Key: []byte("k")},
			&op.Set{Key: []byte("k"), Value: value, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 5}},
			set("other", "1"),
		} {
			r.one(o)
			times = append(times, r.now)
			r.expectSameWithoutValue(r.now, []byte("k"))
			r.now = r.now.Add(10)
		}
	}
	r.one(set("k", strings.Repeat("x", longBytes)))
	r.flushDatabase0()
	for _, at := range append(times, r.now) {
		r.expectSameWithoutValue(at, []byte("k"))
	}
}

// The pages of a collection are stored like strings, but a limit on strings must not omit them.
func TestLimitOnStringsSparesPages(t *testing.T) {
	r, key := replicaAt(t, op.V10), []byte("k")
	var fields []op.Field
	for i := range 2000 {
		fields = append(fields, op.Field{Name: fmt.Append(nil, i), Value: []byte("value")})
	}
	r.one(&op.HashSet{Key: key, Fields: fields})
	whole, _ := r.readSized(r.now, &op.GetRaw{Key: key, Values: true})
	limited, _ := r.readSized(r.now, &op.GetRaw{Key: key, Values: true, StringBytesMax: 44})
	if len(whole.Value) < len(fields) || string(limited.Value) != string(whole.Value) {
		t.Errorf("got %d of %d bytes", len(limited.Value), len(whole.Value))
	}
}

func TestRangeOfAStringReadsOneChunk(t *testing.T) {
	const chunk = 512 << 10
	storetest.AllowLargeBatches(t)
	r, key, value := replicaAt(t, op.V10), []byte("k"), make([]byte, 2*chunk+10)
	for i := range value {
		value[i] = byte(i % 251)
	}
	r.one(&op.Set{Key: key, Value: value})
	for _, c := range []struct{ start, end, from, to, chunks int }{
		{0, 9, 0, 10, 1}, {chunk, chunk + 1, chunk, chunk + 2, 1}, {-3, -1, len(value) - 3, len(value), 1}, {chunk + 5, chunk, 0, 0, 1},
		{chunk - 1, chunk, chunk - 1, chunk + 1, 3}, {0, -1, 0, len(value), 3}, {len(value), -1, 0, 0, 3},
	} {
		res, loaded := r.readSized(r.now, &op.StringRange{Key: key, Start: int64(c.start), End: int64(c.end)})
		if !res.Found || string(res.Value) != string(value[c.from:c.to]) || loaded > c.chunks*chunk+100 {
			t.Errorf("%+v: got %d bytes, and loaded %d", c, len(res.Value), loaded)
		}
	}
}

func TestReadWithoutTheValueMeetsAnIntent(t *testing.T) {
	r := replicaAt(t, op.V10)
	key := []byte("k")
	r.one(set("k", strings.Repeat("x", longBytes)))
	expect(t, r.do(RequestBatch{&op.Prewrite{Txn: r.now, Primary: op.Key(key), Writes: []op.Write{writeOf("k", "new")}}}), op.OK)
	for _, o := range []op.Op{&op.GetRaw{Key: key}, &op.StringLength{Key: key}, &op.Version{Name: op.Key(key), Full: true, StringBytesMax: 1}} {
		res, _ := r.readSized(r.now+1, o)
		expectEqual(t, o, res.Status, op.Blocked)
	}
}

// In a log entry, a loaded value counts against the entry's limits. So only version 10 may omit it.
func TestLogEntryOmitsTheValueFromVersion10(t *testing.T) {
	for rules, wantLoaded := range map[op.ClusterVersion]bool{op.V9: true, op.V10: false} {
		r := replicaAt(t, rules)
		r.one(set("k", strings.Repeat("x", longBytes)))
		snap := r.store.Snapshot()
		var work mvcc.Working
		work.Reset(snap, r.now+1)
		work.SetVersion(rules)
		res, err := runOn(&work, &op.GetRaw{Key: []byte("k")})
		r.must(err)
		_, loaded, _ := work.ValueSize(op.Key([]byte("k")))
		expectEqual(t, rules, fmt.Sprint(res.Found, loaded), fmt.Sprint(true, wantLoaded))
		res, _ = runOn(&work, &op.StringLength{Key: []byte("k")})
		expectEqual(t, rules, res.Int, longBytes)
		snap.Close()
	}
}

func TestHistoryOmitsLargerValues(t *testing.T) {
	r := replicaAt(t, op.V10)
	key, long := []byte("k"), make([]byte, longBytes)
	for _, o := range []op.Op{
		set("k", "12345"), set("k", "123456"), &op.Set{Key: key, Value: long}, &op.Delete{Key: key},
		&op.ListPush{Key: key, Elements: [][]byte{{'a'}}}, &op.ListPush{Key: key, Elements: [][]byte{long}},
	} {
		r.one(o)
	}
	whole, _ := r.readSized(r.now, &op.History{Key: key, Limit: 10})
	res, loaded := r.readSized(r.now, &op.History{Key: key, Limit: 10, ValueBytesMax: 5})
	for i := range whole.Items {
		if item := &whole.Items[i]; len(item.Value) > 5 {
			item.Value, item.Lost = nil, true
		}
	}
	expectEqual(t, "versions", fmt.Sprint(len(res.Items), res.Items), fmt.Sprint(6, whole.Items))
	if loaded > longBytes/10 {
		t.Errorf("the read has loaded %d bytes", loaded)
	}
}
