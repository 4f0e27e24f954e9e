package mvcc_test

import (
	"errors"
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// oneRow is the estimated size of a row of a one-byte name, without its value.
const oneRow = 2 + mvcc.RowBytes

// asked returns the room for which a write asks.
func (f *fixture) asked(write func(mvcc.Writer) error) (room int) {
	w := f.writer()
	w.Fits = func(bytes int) bool {
		room = bytes
		return true
	}
	f.check(write(w))
	return room
}

// The estimates decide whether an operation fits into its log entry, so all releases must agree on
// them to the byte.
func TestSizeEstimates(t *testing.T) {
	inline, primary := large[:1024], op.Name{Space: op.SpaceIdem, Key: []byte("p"), Sub: []byte(large)}
	const primaryRow = oneRow + 2*2000
	for _, c := range []struct {
		old, next      string
		values         int // the bytes of values that are written
		flush, resolve int // rows
		chunks         int // that exist with the intent
	}{
		{"old", inline, 3 + 1024, 5, 7, 0},
		{"old", large, 3 + 2000, 5, 8, 1},
		{large, "new", 3, 6, 8, 1},
	} {
		f := newFixture(t).write(10, "a="+c.old)
		var w mvcc.Working
		w.Reset(f.memory, 20)
		f.change(&w, "a="+c.next)
		events := op.Events(nil).Append(op.KeyChange{Op: &op.Set{}, Exists: true})
		w.SetEvents(key("a"), events)
		f.equal("Flush", w.Bytes(), fmt.Sprint(c.values+c.flush*oneRow))

		wantIntent, wantResolve := fmt.Sprint(c.values+len(events)+4*oneRow+primaryRow), fmt.Sprint(c.values+c.resolve*oneRow)
		intent, resolve, err := mvcc.Admit(f.memory, 20, 20, primary, &op.Write{Name: key("a"), Value: []byte(c.next), Events: events})
		f.check(err)
		f.equal("Admit, the intent", intent, wantIntent)
		f.equal("Admit, the resolution", resolve, wantResolve)
		f.equal("PutIntents", f.asked(func(to mvcc.Writer) error { return w.PutIntents(to, 20, primary) }), wantIntent)
		f.equal("chunks", len(f.rows(storage.KindChunk)), fmt.Sprint(c.chunks))
		f.equal("Resolve", f.asked(func(to mvcc.Writer) error {
			_, err := to.Resolve(key("a"), 20, true, 30)
			return err
		}), wantResolve)
	}
}

// From version 11 on, a page, and the head of two trees, stays in its record. Whatever replaces it asks for room for its copy in the history.
func TestInlineNodes(t *testing.T) {
	page := op.Name{Space: op.SpacePage, Key: []byte("a"), Sub: []byte("1")}
	for _, c := range []struct {
		rules  op.ClusterVersion
		name   op.Name
		kind   op.Type
		bytes  int
		inline bool
	}{
		{op.V10, page, op.TypeString, 1025, false},
		{op.V10, key("a"), op.TypeStream, 1025, false},
		{op.V11, key("a"), op.TypeHash, 1025, false},
		{op.V11, key("a"), op.TypeString, 1025, false},
		{op.V11, key("a"), op.TypeSortedSet, 3072, true},
		{op.V11, key("a"), op.TypeStream, 3072, true},
		{op.V11, page, op.TypeString, 3072, true},
		{op.V11, page, op.TypeString, 3073, false},
	} {
		f := newFixtureAt(t, c.rules)
		var w mvcc.Working
		w.Reset(f.memory, 10)
		_, err := w.Put(c.name, mvcc.Record{Type: c.kind, Value: make([]byte, c.bytes)})
		f.check(errors.Join(err, w.Flush(f.writer())))
		record := f.memory[string(storage.AppendCurrent(nil, c.name))]
		isNode := c.name.Space == op.SpacePage || c.kind != op.TypeString
		if inline := len(f.rows(storage.KindChunk)) == 0; inline != c.inline || mvcc.InCollection(c.name.Space, record) != isNode {
			t.Errorf("%+v: inline is %t, and InCollection is %t", c, inline, mvcc.InCollection(c.name.Space, record))
		}
		w.Reset(f.memory, 20)
		_, err = w.Delete(c.name)
		f.check(err)
		flush := w.Bytes()
		intent := f.asked(func(to mvcc.Writer) error { return w.PutIntents(to, 20, key("p")) })
		if min(flush, intent) < len(record) {
			t.Errorf("%+v: a deletion asks for %d or %d bytes, and copies %d", c, flush, intent, len(record))
		}
	}
}

func TestPipelinedResolveBytes(t *testing.T) {
	f := newFixture(t).write(10, "a=1")
	write := op.Write{Name: key("a"), Value: op.EncodePipelinedWrites(nil)}
	if _, err := mvcc.PipelinedResolveBytes(f.memory, &write); !errors.Is(err, op.ErrMalformed) {
		t.Errorf("a pipeline without writes: %v", err)
	}
	set := op.Write{Type: op.TypeString, Value: []byte("2")}
	write.Value = op.EncodePipelinedWrites([]op.PipelinedWrite{{Write: set, Behind: 1}, {Write: set}})
	predicted, err := mvcc.PipelinedResolveBytes(f.memory, &write)
	f.check(err)
	f.check(f.writer().PutPipelinedIntent(20, 20, key("a"), write))
	f.equal("Resolve", f.asked(func(to mvcc.Writer) error {
		_, err := to.Resolve(key("a"), 20, true, 30)
		return err
	}), fmt.Sprint(predicted))
}

// dropFiled deletes the filed versions, as a store does when the safe point passes them.
func (f *fixture) dropFiled() (dropped int) {
	for _, k := range f.rows(storage.KindHistory) {
		if value := f.memory[k]; len(storage.TrimFiled(value)) < len(value) {
			delete(f.memory, k)
			dropped++
		}
	}
	return dropped
}

// collectAt collects all garbage and returns the number of deleted versions.
func (f *fixture) collectAt(safe op.Timestamp) int {
	done, err := f.writer().Collect(op.SpaceKey, everywhere, nil, everywhere, safe, mvcc.CollectLimits{Bytes: 1 << 20, Rows: 100})
	f.check(err)
	return done.Versions
}

func TestWhichVersionsAreFiled(t *testing.T) {
	for what, c := range map[string]struct {
		rules op.ClusterVersion
		value string
		safe  op.Timestamp
		want  string
	}{
		"replaced above the safe point": {op.V3, "1", 19, "1"},
		"replaced at the safe point":    {op.V3, "1", 20, "0"},
		"with chunks":                   {op.V3, large, 19, "0"},
		"at version 2":                  {op.V2, "1", 19, "0"},
	} {
		f := newFixtureAt(t, c.rules).write(10, "a="+c.value)
		f.safe = c.safe
		f.equal(what, f.write(20, "a=2").dropFiled(), c.want)
	}
}

func TestTombstoneOfAFiledVersionIsCollected(t *testing.T) {
	f := newFixtureAt(t, op.V3).write(10, "a=1").write(20, "a=")
	f.equal("versions", f.versions("a", 20), "[deleted@20#2 1@10#1]")
	f.equal("collected before the deletion", f.collectAt(19), "0")
	f.dropFiled()
	f.collectAt(20)
	f.equal("rows left", len(f.memory), "0")
}

// A version with chunks is not filed, so it outlives the filed versions that replaced it.
func TestUnfiledVersionBelowFiledOnes(t *testing.T) {
	build := func() *fixture { return newFixtureAt(t, op.V3).write(10, "a="+large).write(20, "a=2").write(30, "a=3") }
	f := build()
	f.equal("collected while it is visible", f.collectAt(19), "0")
	f.equal("collected after that", f.collectAt(20), "1")

	f = build()
	from := func(rev uint64, rules op.ClusterVersion) string {
		return f.read(func(r mvcc.Reader, c *collector) error {
			collected, err := mvcc.NewAt(r, 30).WithVersion(rules).VersionsFrom(key("a"), rev, func(rec mvcc.Record, _ bool) (bool, error) {
				c.add(rec.Rev)
				return true, nil
			})
			c.add(collected)
			return err
		})
	}
	f.equal("all revisions", from(3, op.V3), "3 2 1 false")
	f.dropFiled()
	f.equal("down to the gap", from(3, op.V3), "3 false")
	f.equal("within the gap", from(2, op.V3), "true")
	f.equal("at version 2", from(3, op.V2), "3 1 false")
}

func TestOnlyKeysAreInTheNameIndex(t *testing.T) {
	f := newFixture(t)
	var w mvcc.Working
	w.Reset(f.memory, 10)
	f.change(&w, "a=1")
	_, err := w.Put(op.Lock([]byte("b")), mvcc.Record{Type: op.TypeString})
	f.check(err)
	f.check(w.Flush(f.writer()))
	f.equal("entries", len(f.rows(storage.KindName)), "1")
}
