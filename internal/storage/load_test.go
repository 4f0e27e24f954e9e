package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/dgraph-io/badger/v4/y"

	"kahuna/internal/base/disktest"
	"kahuna/internal/base/longtest"
)

// Before this is changed, compare the functions and fields that levels.go names with those of the new version, and the argument of ingest.go with
// its levels.go.
func TestBadgerIsTheOneThatWasRead(t *testing.T) {
	mod, err := os.ReadFile("../../go.mod")
	must(t, err)
	if !bytes.Contains(mod, []byte("github.com/dgraph-io/badger/v4 v4.9.6\n")) {
		t.Error("levels.go was written for another version of Badger")
	}
}

// shelf is what a test has under a prefix. Each key that it loads has one in an index.
type shelf struct {
	t      *testing.T
	s      *Store
	prefix string
	model  map[string]string
}

// shelfKeys are enough for tables.
const shelfKeys = 4000

func newShelf(t *testing.T, s *Store, prefix string) *shelf {
	return &shelf{t, s, prefix, map[string]string{}}
}

func (h *shelf) key(i int) string { return fmt.Sprintf("%s/k%06d", h.prefix, i) }

// begin appends some of the keys, and leaves the run open.
func (h *shelf) begin(seed uint64) *Load {
	l, rnd := h.s.NewLoad(), rand.New(rand.NewPCG(seed, 0))
	for i := range shelfKeys {
		key, value := h.key(2*i+rnd.IntN(2)), strings.Repeat(fmt.Sprintf("%04d", rnd.IntN(10000)), rnd.IntN(800))
		index := strings.Replace(key, "/k", "/i", 1)
		must(h.t, errors.Join(l.Append([]byte(key), []byte(value)), l.Set([]byte(index), nil)))
		h.model[key], h.model[index] = value, ""
	}
	return l
}

// load tells whether tables were ingested.
func (h *shelf) load(seed uint64) (ingested bool) {
	l := h.begin(seed)
	defer l.Close()
	last := bytes.Clone(l.last)
	must(h.t, errors.Join(l.EndRun(), h.s.flush()))
	txn := h.s.db.NewTransaction(false)
	defer txn.Discard()
	item, err := txn.Get(last)
	must(h.t, err)
	return item.Version() == l.version
}

func (h *shelf) clear() {
	for key := range h.model {
		del(h.t, h.s, key)
	}
	clear(h.model)
}

// change writes and deletes some keys.
func (h *shelf) change(rnd *rand.Rand) {
	for range 300 {
		written, deleted := h.key(rnd.IntN(2*shelfKeys)), h.key(rnd.IntN(2*shelfKeys))
		h.model[written] = fmt.Sprint(rnd.Int())
		set(h.t, h.s, written, h.model[written])
		del(h.t, h.s, deleted)
		delete(h.model, deleted)
	}
}

// read is what a snapshot has, which it closes. Get has to agree with Scan.
func (h *shelf) read(v *Snapshot) map[string]string {
	defer v.Close()
	all := map[string]string{}
	must(h.t, v.Scan([]byte(h.prefix), PrefixEnd(nil, []byte(h.prefix)), false, false, func(key, value []byte) (bool, error) {
		all[string(key)] = string(value)
		return true, nil
	}))
	for i := 0; i < 2*shelfKeys; i += 7 {
		want, there := all[h.key(i)]
		if got, ok, err := v.Get([]byte(h.key(i))); err != nil || ok != there || string(got) != want {
			h.t.Fatalf("%s is not what the scan found: %t, %v", h.key(i), ok, err)
		}
	}
	return all
}

func (h *shelf) check(s *Store) {
	h.t.Helper()
	if got := h.read(s.Snapshot()); !maps.Equal(got, h.model) {
		h.t.Fatalf("the %d keys of %s are not the %d of the model", len(got), h.prefix, len(h.model))
	}
}

// sink carries all that is stored to the last level.
func sink(t *testing.T, s *Store) { must(t, errors.Join(s.turnMemtables(), s.db.Flatten(1))) }

// still has no file of a store change until resume.
func still(t *testing.T, s *Store) (resume func()) {
	must(t, s.flush())
	for {
		mems, _, err := listFiles(s.dir)
		if must(t, err); len(mems) == 1 {
			resume, _ = s.pauseCompactions()
			return resume
		}
		must(t, s.pause())
	}
}

// noStrays sees that each table's file is one of Badger's.
func noStrays(t *testing.T, s *Store) {
	t.Helper()
	defer still(t, s)()
	if _, files, err := listFiles(s.dir); err != nil || files.tables != len(s.db.Tables()) {
		t.Errorf("%d files of %d tables, %v", files.tables, len(s.db.Tables()), err)
	}
}

// Neighbours are loaded, changed and cleared side by side, over what they had before, with compactions and restarts in between.
func TestLoadsAgainstModel(t *testing.T) {
	longtest.Mark(t)
	dir := disktest.Dir(t)
	s := openTest(t, dir)
	shelves := []*shelf{newShelf(t, s, "a"), newShelf(t, s, "b"), newShelf(t, s, "c")}
	var ingested atomic.Int64
	for round := range uint64(12) {
		var working sync.WaitGroup
		for i, h := range shelves {
			h.s = s
			working.Go(func() {
				rnd := rand.New(rand.NewPCG(round, uint64(i)))
				if rnd.IntN(2) == 0 {
					if h.clear(); rnd.IntN(2) == 0 {
						_, err := s.DropTables([]byte(h.prefix), PrefixEnd(nil, []byte(h.prefix)))
						must(t, err)
					}
					if rnd.IntN(4) > 0 && h.load(round) {
						ingested.Add(1)
					}
				}
				h.change(rnd)
				h.check(s)
			})
		}
		switch working.Wait(); round % 3 {
		case 0:
			sink(t, s)
		case 1:
			must(t, s.Close())
			s = openTest(t, dir) // Badger checks that no tables overlap
		}
		for _, h := range shelves {
			h.check(s)
		}
	}
	if ingested.Load() == 0 {
		t.Error("nothing was ingested: the test does not test")
	}
}

// A table that reaches over the span keeps what it has on both sides.
func TestLoadBetweenNeighbours(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	set(t, s, "a", "before", "c", "behind")
	sink(t, s)
	h := newShelf(t, s, "b")
	if !h.load(1) {
		t.Error("nothing was ingested")
	}
	h.check(s)
	if a, c := get(t, s, "a"), get(t, s, "c"); a != "before" || c != "behind" {
		t.Errorf("the neighbours are %q and %q", a, c)
	}
}

func TestLoadLeavesEarlierSnapshotsAlone(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	h := newShelf(t, s, "b")
	empty := s.Snapshot()
	if !h.load(1) {
		t.Error("a snapshot that has nothing there was in the way")
	}
	if got := h.read(empty); len(got) > 0 {
		t.Errorf("%d keys have come into a snapshot", len(got))
	}
	full, had := s.Snapshot(), maps.Clone(h.model)
	h.clear()
	h.load(2)
	h.check(s)
	if got := h.read(full); !maps.Equal(got, had) {
		t.Errorf("a snapshot of %d keys has changed, and has %d", len(had), len(got))
	}
}

func TestLoadDoesNotWaitForAReclaim(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	h := newShelf(t, s, "b")
	done, _ := s.reclaiming.begin()
	if h.load(1) {
		t.Error("tables were ingested beside it")
	}
	close(done)
	h.check(s)
	noStrays(t, s)
}

// cutPower opens a copy of a store as a power cut may leave it.
func cutPower(t *testing.T, s *Store) *Store {
	defer still(t, s)()
	o := testOptions(copyDir(t, s.dir))
	loseUnsynced(t, o.Dir, rand.New(rand.NewPCG(1, 1)))
	o.BootID = "after"
	after := mustOpen(t, o)
	t.Cleanup(func() { _ = after.Close() })
	return after
}

// Ingested tables make no memtable look flushed, and no key of the index is there without its own.
func TestPowerCutsAroundALoad(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	h := newShelf(t, s, "b")
	set(t, s, "a", "before")
	l := h.begin(1)
	defer l.Close()
	set(t, s, "c", "meanwhile")
	_, err := l.writer.finish()
	must(t, errors.Join(err, s.Checkpoint(nil)))
	cut := func() (after *Store) {
		after = cutPower(t, s)
		if a, c := get(t, after, "a"), get(t, after, "c"); a != "before" || c != "meanwhile" {
			t.Errorf("what was durable is %q and %q", a, c)
		}
		left := h.read(after.Snapshot())
		for key := range left {
			if _, ok := left[strings.Replace(key, "/i", "/k", 1)]; !ok {
				t.Fatalf("%s is there alone", key)
			}
		}
		return after
	}
	noStrays(t, cut())
	must(t, l.EndRun())
	cut()
	must(t, s.Checkpoint(nil))
	h.check(cut())
}

func TestLoadThatIsGivenUp(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	l := newShelf(t, s, "b").begin(1)
	if err := l.Append([]byte("b"), nil); !errors.Is(err, ErrBadEntry) {
		t.Errorf("a key out of order: %v", err)
	}
	l.Close()
	noStrays(t, s)

	l = newShelf(t, s, "c").begin(1)
	defer l.Close()
	must(t, s.Close())
	if err := l.EndRun(); !errors.Is(err, ErrClosed) {
		t.Errorf("in a closed store: %v", err)
	}
}

// A run with a large index is ingested in parts.
func TestLoadInParts(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	h := newShelf(t, s, "b")
	l := h.begin(1)
	defer l.Close()
	first, value := string(l.last), strings.Repeat("v", 50<<10)
	for i := range 200 {
		key, index := h.key(2*shelfKeys+i), fmt.Sprint("b/j", i)
		must(t, errors.Join(l.Append([]byte(key), nil), l.Set([]byte(index), []byte(value))))
		h.model[key], h.model[index] = "", value
	}
	if get(t, s, first) == "-" {
		t.Error("nothing was ingested before the end")
	}
	must(t, l.EndRun())
	h.check(s)
}

func TestDropTables(t *testing.T) {
	longtest.Mark(t)
	s := openTest(t, disktest.Dir(t))
	a, b, c := newShelf(t, s, "a"), newShelf(t, s, "b"), newShelf(t, s, "c")
	for _, h := range []*shelf{a, b, c} {
		h.load(1)
	}
	sink(t, s)
	before, had := s.Snapshot(), maps.Clone(b.model)
	b.clear()
	if freed, err := s.DropTables([]byte("b"), []byte("c")); freed > 0 || err != nil || !maps.Equal(b.read(before), had) {
		t.Fatalf("%d bytes were dropped under a snapshot, %v", freed, err)
	}
	_, err := s.DropTables([]byte("b"), []byte("c"))
	if left := s.droppable(span{lo: []byte("b"), hi: []byte("c")}); len(left) > 0 || err != nil {
		t.Errorf("%d tables are left, %v", len(left), err)
	}
	after := cutPower(t, s)
	for _, h := range []*shelf{a, b, c} {
		h.check(s)
		h.check(after)
	}
}

// Tables with a version of the present memtable would make Open take that one for flushed, and remove it.
func TestIngestionWaitsForItsMemtable(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := openTest(t, dir)
		set(t, s, "a", "durable")
		version, err := s.newVersion()
		must(t, errors.Join(err, s.Checkpoint(nil)))
		w := s.newTableWriter()
		defer w.close()
		w.add(y.KeyWithTs([]byte("b"), version), y.ValueStruct{Value: []byte("ingested")})
		ended := make(chan error)
		go func() { ended <- s.ingest(w, version) }()
		synctest.Wait()
		if got := get(t, cutPower(t, s), "a"); got != "durable" {
			t.Errorf("what was durable is %q", got)
		}
		must(t, s.turnMemtable())
		must(t, <-ended)
		if got := get(t, cutPower(t, s), "b"); got != "ingested" {
			t.Errorf("what was ingested is %q", got)
		}
	})
}
