package mvcc_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// states has a key in each state that a current record can have.
func states(t *testing.T) *fixture {
	return newFixture(t).write(1, "{k}gone=1").write(2, "{k}live=1 {k}due=1/5 {k}gone= {k}locked=1 {k}large="+large).
		intent(3, "{k}locked").intent(3, "{k}new")
}

func TestCurrentRecords(t *testing.T) {
	f := states(t)
	for name, want := range map[string]string{
		"live":   "1@2#1 live@4 live@5 answers",
		"due":    "1@2#1 live@4 answers expires@5",
		"gone":   "deleted@2#2 answers dead@2",
		"large":  "2000B@2#1 live@4 live@5 answers chunks@2",
		"locked": "intent on {k}locked",
		"new":    "intent on {k}new",
	} {
		n := key("{k}" + name)
		got := f.read(func(r mvcc.Reader, c *collector) error {
			rec, err := mvcc.Current(r, n, 0)
			c.add(text(rec, false))
			for _, at := range []op.Timestamp{4, 5} {
				if rec.LiveAt(at) {
					c.add("live@", at)
				}
			}
			return err
		})
		raw := storage.AppendCurrent(nil, n)
		value := f.memory[string(raw)]
		_, early := mvcc.AnswersRead(value, 1)
		chunksAt, answers := mvcc.AnswersRead(value, 2)
		if answers && !early {
			got += " answers"
		}
		if chunksAt != 0 {
			got += fmt.Sprint(" chunks@", chunksAt)
		}
		if at, ok := mvcc.Tombstone(value); ok {
			got += fmt.Sprint(" dead@", at)
		}
		if due, of, _ := mvcc.ExpiryOf(raw, value); of.Equal(n) {
			got += fmt.Sprint(" expires@", due)
		}
		f.equal(name, got, want)
	}
	tombstone := f.memory[string(storage.AppendCurrent(nil, key("{k}gone")))]
	for _, damaged := range [][]byte{tombstone[:5], tombstone[:11], append([]byte{9}, tombstone[1:]...)} {
		_, ok := mvcc.Tombstone(damaged)
		f.equal(fmt.Sprintf("%x is a tombstone", damaged), ok, "false")
	}
	f.equal("a record without a version is live", new(mvcc.Record).LiveAt(1), "false")
	f.equal("the current versions", f.read(func(r mvcc.Reader, c *collector) error {
		return mvcc.ScanCurrent(r, op.SpaceKey, everywhere, everywhere, func(n op.Name, rec mvcc.Record) error {
			_, err := c.record(n, rec)
			return err
		})
	}), "{k}due=1@2#1 {k}large=2000B@2#1 {k}live=1@2#1 {k}locked=1@2#1")
	n, err := mvcc.CountCurrent(f.memory, op.SpaceKey, everywhere, everywhere)
	f.equal("their number", fmt.Sprint(n, err), "4 <nil>")
	f.write(4, string(op.DB(1).Qualify([]byte("k")))+"=1")
	keys, err := mvcc.CountDatabases(f.memory, everywhere, everywhere)
	f.equal("by database", fmt.Sprint(keys[:3], err), "[4 1 0] <nil>")
}

// Only a current record has an entry in the expiry index.
func TestExpiryOfOtherRows(t *testing.T) {
	f := newFixture(t).write(1, "k=1/5").write(2, "k=2")
	for _, row := range [][]byte{nil, storage.AppendHistory(nil, key("k"), 1)} {
		due, _, err := mvcc.ExpiryOf(row, f.memory[string(row)])
		f.equal(fmt.Sprintf("row %x", row), fmt.Sprint(due, err), "0 <nil>")
	}
}

// A change counts for its own database only, also behind the keys of other databases in its slot.
func TestUnchangedRangeOfDatabase(t *testing.T) {
	for db, want := range map[op.DB]string{0: "true", 1: "true", 2: "false", 3: "true"} {
		f := newFixture(t).write(1, "{k}a=1 "+string(op.DB(1).Qualify([]byte("{k}a")))+"=1")
		f.write(9, string(op.DB(2).Qualify([]byte("{k}a")))+"=1")
		same, err := mvcc.UnchangedRange(f.memory, &op.ScannedRange{Space: op.SpaceKey, Prefix: db.Prefix()}, 5, 5, 10)
		f.check(err)
		f.equal(fmt.Sprint("database ", db), same, want)
	}
}

func TestSeen(t *testing.T) {
	f := states(t)
	for name, want := range map[string]string{"live": "2 true 0", "due": "2 false 5", "gone": "2 false 0", "none": "0 false 0"} {
		f.equal(name, f.read(func(r mvcc.Reader, c *collector) error {
			seen, rec, err := mvcc.NewAt(r, 5).Seen(key("{k}" + name))
			c.add(seen.TS, seen.Live, rec.ExpireAt)
			return err
		}), want)
	}
}

func TestCollectionTypes(t *testing.T) {
	for typ, want := range map[op.Type]bool{op.TypeString: false, op.TypeHash: true, op.TypeSortedSet: true} {
		if typ.IsCollection() != want {
			t.Errorf("type %d is a collection: %v", typ, !want)
		}
	}
}

func TestScanContinuesAfterAbsentNames(t *testing.T) {
	f := newFixture(t).write(1, "{k}a=1 {k}b=1/2 {k}c=1").write(2, "{k}a=")
	f.equal("live keys", f.read(func(r mvcc.Reader, c *collector) error {
		return mvcc.NewAt(r, 5).Scan(op.SpaceKey, everywhere, everywhere, c.record)
	}), "{k}c=1@1#1")
}

func TestDigestCountsRevisionsOfKeysOnly(t *testing.T) {
	differs := func(n op.Name) bool {
		return !slices.Equal(mvcc.Digest(n, mvcc.Record{Rev: 1}, true), mvcc.Digest(n, mvcc.Record{Rev: 2}, true))
	}
	if !differs(key("k")) || differs(op.Lock(nil)) {
		t.Errorf("the revision counts for a key: %v, for a lock: %v", differs(key("k")), differs(op.Lock(nil)))
	}
}

// The deletion of a version that had already expired changes neither a read nor a scan.
func TestUnchanged(t *testing.T) {
	for changes, want := range map[string]string{
		"k=1,other=2":     "true true",
		"k=1,k=2":         "false false",
		"k=1,k=":          "false false",
		"k=1/5,k=":        "true true",
		"k=1/6,k=":        "false false",
		"k=1/5,k=2":       "false false",
		"k=1/5,k=2/7,k=":  "false false",
		"other=1,k=1":     "false false",
		"other=1,k=1,k=":  "false false",
		"k=1/19,other=2":  "true false",
		"k=1,other=2,k=?": "intent on k",
	} {
		steps := strings.Split(changes, ",")
		f := newFixture(t).write(1, steps[0])
		seen, _, err := mvcc.NewAt(f.memory, 5).Seen(key("k"))
		f.check(err)
		for i, step := range steps[1:] {
			if step == "k=?" {
				f.intent(15, "k")
			} else {
				f.write(op.Timestamp(6+i), step)
			}
		}
		f.equal(changes, f.read(func(r mvcc.Reader, c *collector) error {
			read, err := mvcc.Unchanged(r, seen, 5)
			if err != nil {
				return err
			}
			scan, err := mvcc.UnchangedRange(r, &op.ScannedRange{Space: op.SpaceKey, Start: []byte("k"), End: []byte("other")}, 5, 5, 20)
			c.add(read, scan)
			return err
		}), want)
	}
}

// A search by revision finds what a walk through the history finds, also if changes of the expiry
// time have left many versions of one revision, and if the oldest ones were collected.
func TestVersionsFrom(t *testing.T) {
	f, newest := newFixture(t), map[uint64]op.Timestamp{}
	rev := uint64(0)
	for at := op.Timestamp(1); at <= 150; at++ {
		if at <= 50 || at > 140 {
			f.write(3*at, "k=1")
			rev++
		} else {
			var w mvcc.Working
			w.Reset(f.memory, 3*at)
			f.check(w.PutExpiry(key("k"), 0))
			f.check(w.Flush(f.writer()))
		}
		newest[rev] = 3 * at
	}
	_, err := f.writer().Collect(op.SpaceKey, everywhere, nil, everywhere, newest[3], mvcc.CollectLimits{Bytes: 1 << 20, Rows: 1000})
	f.check(err)
	for from := uint64(1); from <= rev; from++ {
		want := fmt.Sprint(newest[from], " false")
		if from < 3 {
			want = "true"
		}
		f.equal(fmt.Sprint("revision ", from), f.read(func(r mvcc.Reader, c *collector) error {
			collected, err := mvcc.NewAt(r, 1000).VersionsFrom(key("k"), from, func(rec mvcc.Record, _ bool) (bool, error) {
				c.add(rec.TS)
				return false, nil
			})
			c.add(collected)
			return err
		}), want)
	}
}

// Scans of a database return its keys only, in slot order and in name order.
func TestScanDatabase(t *testing.T) {
	f, want := newFixture(t), map[op.DB][]string{}
	for db, keys := range map[op.DB]int{0: 6, 1: 200, 2: 5, 3: 0, 4: 200} {
		want[db] = nil
		for i := range keys {
			name := string(db.Qualify(fmt.Appendf(nil, "%s%d", []string{"\x00", "k", "\xff\xff"}[i%3], i)))
			want[db] = append(want[db], name)
			f.write(1, name+"=1")
		}
	}
	at := mvcc.NewAt(f.memory, 5)
	for db, names := range want {
		var got []string
		add := func(n op.Name, _ mvcc.Record) (bool, error) {
			got = append(got, string(n.Key))
			return true, nil
		}
		slices.Sort(names)
		for lo, hi := range mvcc.NameRanges(op.SpaceKey, db.Prefix(), nil, nil) {
			f.check(at.ScanNames(lo, hi, func(op.Name) (bool, bool) { return true, true }, add))
		}
		f.equal("in name order", fmt.Sprintf("%q", got), fmt.Sprintf("%q", names))
		got = nil
		f.check(at.WalkRange(&op.ScannedRange{Space: op.SpaceKey, Prefix: db.Prefix()}, nil, add))
		slices.Sort(got)
		f.equal("in slot order", fmt.Sprintf("%q", got), fmt.Sprintf("%q", names))
	}
}

// visits counts the keys that walks and scans visit.
type visits struct {
	memory
	keys int
}

func (v *visits) WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Visit, error)) error {
	return v.memory.WalkLive(lo, hi, at, func(key, value []byte) (storage.Visit, error) {
		v.keys++
		return fn(key, value)
	})
}

func (v *visits) Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (bool, error)) error {
	return v.memory.Scan(lo, hi, reverse, keysOnly, func(key, value []byte) (bool, error) {
		v.keys++
		return fn(key, value)
	})
}

func (v *visits) FiledAt(key []byte) ([]byte, error) {
	v.keys++
	return v.memory.FiledAt(key)
}

// A near revision is reached in steps, and a far one by bisection.
func TestVersionsFromReadsLittle(t *testing.T) {
	f := newFixture(t)
	for at := range op.Timestamp(512) {
		f.write(1000+at, "k=1")
	}
	for rev, most := range map[uint64]int{511: 1, 480: 32, 300: 40, 1: 40} {
		r := visits{memory: f.memory}
		_, err := mvcc.NewAt(&r, 2000).VersionsFrom(key("k"), rev, func(mvcc.Record, bool) (bool, error) { return false, nil })
		if err != nil || r.keys > most {
			t.Errorf("revision %d: %d versions were read, want at most %d (%v)", rev, r.keys, most, err)
		}
	}
}

func TestNameRanges(t *testing.T) {
	gapLo, gapHi := op.DB(1).Prefix(), op.AfterDatabases()
	for _, c := range []struct {
		start, end []byte
		want       [][2][]byte
	}{
		{want: [][2][]byte{{nil, gapLo}, {gapHi, nil}}},
		{end: []byte("a"), want: [][2][]byte{{nil, []byte("a")}}},
		{end: gapHi, want: [][2][]byte{{nil, gapLo}}},
		{start: gapLo, want: [][2][]byte{{gapHi, nil}}},
		{start: append(op.AfterDatabases(), 'a'), want: [][2][]byte{{append(op.AfterDatabases(), 'a'), nil}}},
	} {
		var got, want [][]byte
		for lo, hi := range mvcc.NameRanges(op.SpaceKey, nil, c.start, c.end) {
			got = append(got, lo, hi)
		}
		for _, r := range c.want {
			lo, hi := storage.NameBounds(op.SpaceKey, nil, r[0], r[1])
			want = append(want, lo, hi)
		}
		if !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("from %q to %q: %q, want %q", c.start, c.end, got, want)
		}
	}
}

func TestScanNames(t *testing.T) {
	f := newFixture(t).write(1, "a=1 c=1 d=1").intent(2, "b")
	scan := func(skip, stop string) string {
		return f.read(func(r mvcc.Reader, c *collector) error {
			lo, hi := storage.NameBounds(op.SpaceKey, nil, nil, nil)
			want := func(n op.Name) (bool, bool) { return string(n.Key) != skip, string(n.Key) != stop }
			return mvcc.NewAt(r, 5).ScanNames(lo, hi, want, c.record)
		})
	}
	f.equal("all", scan("", ""), "intent on b")
	f.equal("without b, up to d", scan("b", "d"), "a=1@1#1 c=1@1#1")
	f.memory.Delete(storage.AppendCurrent(nil, key("a")))
	f.equal("without a record", scan("b", ""), mvcc.ErrDamaged.Error())
}

// No read takes a truncated record for an absent name.
func TestTruncatedRecordIsDamage(t *testing.T) {
	f, n := newFixture(t).write(1, "k=1").write(2, "k=2"), key("k")
	f.memory.Set(storage.AppendCurrent(nil, n), []byte{1, 0, 1})
	r, at, c := f.memory, mvcc.NewAt(f.memory, 5), &collector{}
	errs := map[string]error{
		"Scan":        at.Scan(op.SpaceKey, everywhere, everywhere, c.record),
		"ScanCurrent": mvcc.ScanCurrent(r, op.SpaceKey, everywhere, everywhere, nil),
		"Export":      at.Export(op.SpaceKey, everywhere, everywhere, op.Name{}, 0, never, c.record),
		"Changes":     mvcc.Changes(r, &op.ScannedRange{Space: op.SpaceKey}, &mvcc.Window{UpTo: 5}, never, nil),
	}
	_, _, errs["Get"] = at.Get(n)
	_, errs["CountCurrent"] = mvcc.CountCurrent(r, op.SpaceKey, everywhere, everywhere)
	_, errs["CountDatabases"] = mvcc.CountDatabases(r, everywhere, everywhere)
	_, errs["UnchangedRange"] = mvcc.UnchangedRange(r, &op.ScannedRange{Space: op.SpaceKey}, 1, 5, 6)
	_, errs["Resolve"] = f.writer().Resolve(n, 1, true, 5)
	_, errs["Collect"] = f.writer().Collect(op.SpaceKey, everywhere, nil, everywhere, 5, mvcc.CollectLimits{Rows: 9})
	_, errs["FindGarbage"] = mvcc.FindGarbage(r, op.SpaceKey, everywhere, nil, everywhere, 5, mvcc.GarbageLimits{Versions: 9, Rows: 9})
	for read, err := range errs {
		f.equal(read, strings.Contains(fmt.Sprint(err), mvcc.ErrDamaged.Error()), "true")
	}
}

func TestGetPart(t *testing.T) {
	const chunk = 512 << 10
	value := strings.Repeat("x", chunk) + "second"
	f := newFixture(t).write(10, "small=1 a="+value)
	for _, c := range []struct {
		name        string
		first, last uint64
		want        string
	}{
		{"a", 5, chunk - 1, "524288B from 0"},
		{"a", chunk + 1, chunk + 9, "second from 524288"},
		{"a", chunk - 1, chunk, "524294B from 0"},
		{"small", 0, 0, "1 from 0"},
	} {
		f.equal(fmt.Sprint(c), f.read(func(r mvcc.Reader, got *collector) error {
			rec, offset, _, err := mvcc.NewAt(r, 10).GetPart(key(c.name), func(int) (uint64, uint64) { return c.first, c.last })
			got.add(shorten(rec.Value), " from ", offset)
			return err
		}), c.want)
	}
}

func TestSuccessor(t *testing.T) {
	f := newFixture(t).write(10, "a=1").write(20, "a="+large).write(30, "a=")
	for ts, want := range map[op.Timestamp]string{10: "2000B@20#2", 20: "deleted@30#3"} {
		f.equal(fmt.Sprint("after ", ts), f.read(func(r mvcc.Reader, c *collector) error {
			rec, err := mvcc.Successor(r, key("a"), ts)
			c.add(text(rec, false))
			return err
		}), want)
	}
}

func TestCurrentOmitsLongerStrings(t *testing.T) {
	f := newFixture(t).write(1, "long="+large+" short=12 list="+large+"/list")
	for name, want := range map[string]string{"long": "0 2000", "short": "2 2", "list": "2000 2000"} {
		rec, err := mvcc.Current(f.memory, key(name), 2)
		f.check(err)
		f.equal(name, fmt.Sprint(len(rec.Value), rec.ValueBytes()), want)
	}
}
