package storage

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/storage/badgerx"
)

// startLoad appends several memtables' worth of keys under "b/k", each with an index entry under
// "b/i". It leaves the run open and returns the expected contents.
func startLoad(t *testing.T, s *Store) (*Load, map[string]string) {
	l, want, rnd := s.NewLoad(), map[string]string{}, rand.New(rand.NewPCG(1, 0))
	t.Cleanup(l.Close)
	for i := range 2000 {
		key, index := fmt.Sprintf("b/k%06d", i), fmt.Sprintf("b/i%06d", i)
		value := strings.Repeat(fmt.Sprintf("%04d", rnd.IntN(10000)), rnd.IntN(800))
		must(t, errors.Join(l.Append([]byte(key), []byte(value)), l.Set([]byte(index), nil)))
		want[key], want[index] = value, ""
	}
	return l, want
}

// loaded returns the keys of startLoad that a snapshot contains, and closes the snapshot.
func loaded(t *testing.T, v *Snapshot) map[string]string {
	defer v.Close()
	all := map[string]string{}
	must(t, v.Scan([]byte("b"), []byte("c"), false, false, func(key, value []byte) (bool, error) {
		all[string(key)] = string(value)
		return true, nil
	}))
	return all
}

// cutPower opens a copy of a store in a state that a power failure could leave.
func cutPower(t *testing.T, s *Store) *Store {
	must(t, s.buffer.flush())
	for { // a log that is deleted while it is copied would look damaged
		mems, _, err := badgerx.ListFiles(s.dir)
		if must(t, err); len(mems) == 1 {
			break
		}
		time.Sleep(memtablePollInterval)
		must(t, s.FatalError())
	}
	o := testOptions(copyDuring(t, s.dir))
	loseUnsynced(t, o.Dir, rand.New(rand.NewPCG(1, 1)))
	o.BootID = "after"
	after := mustOpen(t, o)
	t.Cleanup(func() { _ = after.Close() })
	return after
}

func TestLoadKeepsNeighboursAndSnapshots(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	set(t, s, "a", "left", "c", "right")
	before := s.Snapshot()
	l, want := startLoad(t, s)
	must(t, l.EndRun())
	if got := loaded(t, s.Snapshot()); !maps.Equal(got, want) {
		t.Errorf("the store has %d keys that differ from the %d loaded", len(got), len(want))
	}
	if got := loaded(t, before); len(got) > 0 {
		t.Errorf("an earlier snapshot sees %d loaded keys", len(got))
	}
	if a, c := get(t, s, "a"), get(t, s, "c"); a != "left" || c != "right" {
		t.Errorf("the neighbours are %q and %q", a, c)
	}
}

// A power failure during a load keeps earlier checkpoints and leaves no index entry without its
// key.
func TestPowerCutDuringLoad(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	set(t, s, "a", "durable")
	must(t, s.Checkpoint(nil))
	l, want := startLoad(t, s)
	after := cutPower(t, s)
	if got := get(t, after, "a"); got != "durable" {
		t.Errorf("the checkpointed key is %q", got)
	}
	left := loaded(t, after.Snapshot())
	for key := range left {
		if _, ok := left[strings.Replace(key, "/i", "/k", 1)]; !ok {
			t.Fatalf("index entry %s has no key", key)
		}
	}
	must(t, errors.Join(l.EndRun(), s.Checkpoint(nil)))
	if got := loaded(t, cutPower(t, s).Snapshot()); !maps.Equal(got, want) {
		t.Errorf("the store has %d keys that differ from the %d checkpointed", len(got), len(want))
	}
}

func TestLoadErrors(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	l, _ := startLoad(t, s)
	if err := l.Append([]byte("b"), nil); !errors.Is(err, ErrBadEntry) {
		t.Errorf("a key out of order: %v", err)
	}
	l, _ = startLoad(t, s)
	must(t, s.Close())
	if err := l.EndRun(); !errors.Is(err, ErrClosed) {
		t.Errorf("in a closed store: %v", err)
	}
}

// A crash during a compaction leaves table files, possibly incomplete, that MANIFEST does not list.
// So does a crash of an older release while it writes a snapshot directly as tables.
func TestOpenRemovesUnlistedTables(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	l, want := startLoad(t, s)
	must(t, errors.Join(l.EndRun(), s.Checkpoint(nil)))
	dir := copyDuring(t, s.dir)
	unlisted := map[string][]byte{"009000.sst": nil, "009001.sst": []byte("incomplete")}
	for name, content := range unlisted {
		must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	o := testOptions(dir)
	o.BootID = "after"
	after := mustOpen(t, o)
	defer after.Close()
	if got := loaded(t, after.Snapshot()); !maps.Equal(got, want) {
		t.Errorf("the store has %d keys that differ from the %d checkpointed", len(got), len(want))
	}
	for name := range unlisted {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			t.Errorf("%s was not removed", name)
		}
	}
}
