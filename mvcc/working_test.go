package mvcc_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The operations of one entry may read many large values, on all replicas at once, so these must
// not stay in memory.
func TestReadValuesAreNotRetained(t *testing.T) {
	const values, bytes = 64, 1 << 20
	m := memory{}
	name := func(i int) op.Name { return op.Key(fmt.Append(nil, i)) }
	var w mvcc.Working
	for i := range values {
		w.Reset(m, op.Timestamp(i+1))
		if _, err := w.Put(name(i), mvcc.Record{Type: op.TypeString, Value: make([]byte, bytes)}); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(mvcc.Writer{Batch: m}); err != nil {
			t.Fatal(err)
		}
	}
	w.ResetRange(m, 1000, values)
	before := heap()
	for i := range values {
		if rec, found, err := w.Get(name(i)); err != nil || !found || len(rec.Value) != bytes {
			t.Fatal(found, err)
		}
		if _, err := w.Delete(name(i)); err != nil {
			t.Fatal(err)
		}
	}
	if held := heap() - before; held > values*bytes/4 {
		t.Errorf("%d values of %d bytes hold %d bytes", values, bytes, held)
	}
	runtime.KeepAlive(&w)
	runtime.KeepAlive(m)
}

func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestWorkingRange(t *testing.T) {
	f := newFixture(t).write(1, "due=1/12 later=1/30 sooner=1/20 forever=1")
	var w mvcc.Working
	w.ResetRange(f.memory, 10, 3)
	var times []op.Timestamp
	for _, name := range []string{"due", "later", "sooner", "forever"} {
		seen, err := w.Seen(key(name))
		f.check(err)
		f.equal(name, fmt.Sprint(seen.TS, seen.Live), fmt.Sprint(1, name != "due"))
		times = append(times, w.Now(), w.EarliestExpiry())
		w.Advance()
	}
	f.equal("timestamps and earliest expiries", times, "[10 0 11 30 12 20 12 20]")
	f.change(&w, "a=123 b=12345 a=1")
	f.equal("held bytes", w.Held(), "6")
}

func TestDeleteExpired(t *testing.T) {
	f := newFixture(t).write(1, "due=1/10 live=1/11 gone=1").write(2, "gone= rewritten=1/10")
	var w mvcc.Working
	w.Reset(f.memory, 10)
	for _, c := range []struct {
		name string
		ts   op.Timestamp
	}{{"due", 1}, {"live", 1}, {"gone", 2}, {"rewritten", 1}} {
		deleted, err := w.DeleteExpired(key(c.name), c.ts)
		f.check(err)
		f.equal(c.name, deleted, fmt.Sprint(c.name == "due"))
	}
}

// PutIntents writes read intents on what the operation has read with Get, except pages.
func TestReadIntents(t *testing.T) {
	for _, others := range []int{0, 20} { // Many rows have an index.
		f, page := newFixture(t).write(1, "read=1 peeked=1"), op.Name{Space: op.SpacePage, Key: []byte("p")}
		var w mvcc.Working
		w.Reset(f.memory, 2)
		_, err := w.Put(page, mvcc.Record{Type: op.TypeString, Value: []byte("page")})
		f.check(errors.Join(err, w.Flush(f.writer())))
		w.Reset(f.memory, 10)
		for i := range others {
			f.change(&w, fmt.Sprint("other", i, "=1"))
		}
		f.change(&w, "written=1")
		for _, read := range []struct {
			get func(op.Name) (mvcc.Record, bool, error)
			n   op.Name
		}{{w.Peek, key("peeked")}, {w.Get, key("read")}, {w.Peek, key("read")}, {w.Peek, key("written")}, {w.Get, page}} {
			if _, live, err := read.get(read.n); !live || err != nil {
				t.Fatalf("%s is absent: %v", read.n.Key, err)
			}
		}
		f.check(w.PutIntents(f.writer(), 9, key("written")))
		names := w.Names()
		f.equal("intents", fmt.Sprintf("%d %s %s", len(names)-others, names[others].Key, names[others+1].Key), "2 written read")
		f.equal("a key with a read intent", f.get("read", 20), "1@1#1")
		w.Reset(f.memory, 20)
		_, _, err = w.Get(key("read"))
		f.equal("a writer", failure(err), "intent on read")
		_, err = f.writer().Resolve(key("read"), 9, true, 21)
		f.check(err)
		f.equal("after the commit", f.get("read", 30), "1@1#1")
	}
}

func TestReadPage(t *testing.T) {
	f, page := newFixture(t), op.Name{Space: op.SpacePage, Key: []byte("p")}
	var w mvcc.Working
	w.Reset(f.memory, 5)
	_, err := w.Put(page, mvcc.Record{Type: op.TypeString})
	f.check(errors.Join(err, w.Flush(f.writer())))
	w.Reset(f.memory, 5)
	if _, _, err := w.Get(page); !errors.Is(err, mvcc.ErrOrder) {
		t.Errorf("a page of the same timestamp: %v", err)
	}
}

func TestAmend(t *testing.T) {
	kib := strings.Repeat("x", 1024)
	for _, c := range []struct{ before, after, want string }{
		{"k=1", "2", "[2@1#1]"},
		{"k=1", kib, "[1024B@1#1]"},
		{"k=1", kib + "x", "[1025B@5#2 1@1#1]"},
		{"k=x" + kib, "2", "[2@5#2 1025B@1#1]"},
		{"k=1/5", "2", "[1@1#1]"},
		{"other=1", "2", "[]"},
	} {
		f := newFixture(t).write(1, c.before)
		var w mvcc.Working
		w.Reset(f.memory, 5)
		f.check(w.Amend(key("k"), []byte(c.after)))
		f.check(w.Flush(f.writer()))
		f.equal("versions", f.versions("k", 9), c.want)
	}
}

func TestCounter(t *testing.T) {
	f := newFixture(t)
	for i, want := range []string{"2 1", "1 1", "0 0"} {
		f.check(f.writer().AddToCounter(key("n"), []int64{2, -1, -1}[i], op.Timestamp(i+1)))
		rec, err := mvcc.Current(f.memory, key("n"), 0)
		f.check(err)
		f.equal("value and timestamp", fmt.Sprint(mvcc.CounterValue(rec), rec.TS), want)
	}
}

// Each command of a pipeline leaves its own version, also through an intent.
func TestPipeline(t *testing.T) {
	for _, value := range []string{"2", strings.Repeat("x", 2000)} {
		for _, viaIntent := range []bool{false, true} {
			f := newFixture(t).write(1, "a=1/50")
			var w mvcc.Working
			w.Reset(f.memory, 10)
			for i, command := range []string{"a=" + value + " b=1", "a=", "a=4"} {
				w.BeginCommand(op.Timestamp(10 + i))
				f.change(&w, command)
				w.EndCommand(uint32(2 - i))
			}
			f.equal("earliest expiry", w.EarliestExpiry(), "50")
			if viaIntent {
				f.check(w.PutIntents(f.writer(), 9, key("a")))
				for _, n := range w.Names() {
					found, err := f.writer().Resolve(n, 9, true, 22)
					f.equal("resolved", fmt.Sprint(found, err), "true <nil>")
				}
			} else {
				w.EndPipeline(22)
				f.check(w.Flush(f.writer()))
			}
			f.equal("a", f.versions("a", 30), "[4@22#4 deleted@21#3 "+shorten([]byte(value))+"@20#2 1@1#1]")
			f.equal("b", f.versions("b", 30), "[1@20#1]")
		}
	}
}

// metered counts what a batch receives. Each row costs half of RowBytes more than its key and value.
type metered struct {
	memory
	bytes *int
}

func (m metered) Set(key, value []byte) {
	*m.bytes += len(key) + len(value) + mvcc.RowBytes/2
	m.memory.Set(key, value)
}

func (m metered) Delete(key []byte) {
	*m.bytes += len(key) + mvcc.RowBytes/2
	m.memory.Delete(key)
}

// A writer asks for at least the room that it uses, and an intent also for that of its resolution.
// Otherwise the store would refuse the batch, or an intent could never be removed.
func TestRoomCoversWrites(t *testing.T) {
	longtest.SkipIfShort(t)
	lengths := []int{1, 1024, 1025, 2<<20 + 1}
	for _, name := range []string{"k", strings.Repeat("\x00", 2000)} {
		for i := range len(lengths) * len(lengths) {
			before, after := strings.Repeat("x", lengths[i/len(lengths)]), strings.Repeat("y", lengths[i%len(lengths)])
			for _, path := range []string{"flush", "intents", "admit", "pipeline flush", "pipeline intents"} {
				f := newFixture(t).write(1, name+"="+before+"/50/norev")
				CheckRoom(f, strings.Fields(path), name, after)
			}
		}
	}
}

func CheckRoom(f *fixture, path []string, name, value string) {
	var asked, used int
	to := mvcc.Writer{Batch: metered{f.memory, &used}, Fits: func(bytes int) bool {
		asked = bytes
		return true
	}}
	covered := func(step string, room int, err error) {
		if err != nil || used > room {
			f.Errorf("%s of %v, name of %d bytes, value of %d: used %d of %d bytes: %v", step, path, len(name), len(value), used, room, err)
		}
		used = 0
	}
	var w mvcc.Working
	w.Reset(f.memory, 10)
	f.change(&w, name+"="+value+"/60")
	if path[0] == "pipeline" {
		w.EndCommand(1)
		w.BeginCommand(11)
		f.change(&w, name+"="+value+"/70")
		w.EndCommand(0)
	}
	var err error
	switch {
	case slices.Contains(path, "flush"):
		err = w.Flush(to)
		covered("the flush", asked, err)
		return
	case slices.Contains(path, "intents"):
		err = w.PutIntents(to, 9, key(name))
		covered("the intent", asked, err)
	default:
		write := op.Write{Name: key(name), Type: op.TypeString, Value: []byte(value), ExpireAt: 60}
		var room int
		room, asked, err = mvcc.Admit(f.memory, 9, 9, key(name), &write)
		covered("the intent", room, errors.Join(err, to.PutIntent(10, 9, key(name), write)))
	}
	admitted := asked
	_, err = to.Resolve(key(name), 9, true, 20)
	covered("the resolution", asked, err)
	if asked > admitted {
		f.Errorf("%v: the resolution asks for %d bytes, and the intent was admitted with %d", path, asked, admitted)
	}
}

func TestWorkingEvents(t *testing.T) {
	f := newFixture(t).write(1, "old=1")
	var w mvcc.Working
	w.Reset(f.memory, 10)
	w.AddEvents(&op.Set{Key: []byte("unwritten")}, op.Event{}, 0)
	w.SetEvents(key("unwritten"), nil)
	for i, change := range []string{"old=2", "old=", "old=3", "new=1", "new=2"} {
		f.change(&w, change)
		name, value, _ := strings.Cut(change, "=")
		var o op.Op = &op.Set{Key: []byte(name)}
		if value == "" {
			o = &op.Delete{Key: []byte(name)}
		}
		w.AddEvents(o, op.Event{}, uint64(i))
	}
	f.change(&w, "replaced=1")
	w.SetEvents(key("replaced"), op.Events{}.Append(op.KeyChange{Op: &op.Set{}, Existed: true, Exists: true}))
	var got []string
	f.check(w.Flush(mvcc.Writer{Batch: f.memory, Notify: func(c mvcc.Change) {
		got = append(got, fmt.Sprintf("%s %v:", c.Name.Key, c.WasLive))
		c.Events.Each(func(_ uint64, e op.Event) { got = append(got, e.Name) })
	}}))
	f.equal("changes", got, "[old true: set del new set new false: new set set replaced false: set]")
}

// Only a change of the expiry time keeps the revision.
func TestChangeReportsSameRevision(t *testing.T) {
	f := newFixture(t).write(1, "a=1 b=1")
	var w mvcc.Working
	w.Reset(f.memory, 5)
	f.check(errors.Join(w.PutExpiry(key("a"), 9), w.PutExpiry(key("absent"), 9)))
	f.change(&w, "b=2 c=1")
	var got []bool
	f.check(w.Flush(mvcc.Writer{Batch: f.memory, Notify: func(c mvcc.Change) { got = append(got, c.SameRev) }}))
	f.equal("same revision", got, "[true false false]")
}

func TestStatAndValueSize(t *testing.T) {
	f := newFixture(t).write(10, "small=123 expired=1/15 written=1 large="+large)
	for _, c := range []struct {
		rules op.ClusterVersion
		name  string
		want  string // live, the length from Stat, the size, loaded
	}{
		{op.V3, "small", "true 3 3 true"},
		{op.V3, "expired", "false 0 0 true"},
		{op.V3, "written", "true 2 2 true"},
		{op.V3, "large", "true 0 2000 false"},
		{op.V2, "large", "true 2000 2000 true"},
	} {
		var w mvcc.Working
		w.SetVersion(c.rules)
		w.Reset(f.memory, 20)
		f.change(&w, "written=22")
		rec, live, err := w.Stat(key(c.name))
		f.check(err)
		size, loaded, err := w.ValueSize(key(c.name))
		f.check(err)
		f.equal(c.name, fmt.Sprint(live, len(rec.Value), size, loaded), c.want)
	}
}

func TestPendingReturnsOwnTombstone(t *testing.T) {
	f := newFixture(t).write(10, "a=1")
	var w mvcc.Working
	w.Reset(f.memory, 20)
	f.equal("before a write", text(w.Pending(key("a")), false), "@0#0")
	f.check(w.DeleteWithValue(key("a"), []byte("why")))
	rec := w.Pending(key("a"))
	f.equal("after a deletion", text(rec, false)+" "+string(rec.Value), "deleted@20#2 why")
}
