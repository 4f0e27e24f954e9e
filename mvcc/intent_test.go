package mvcc_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

func TestIntentsAreListedAndCounted(t *testing.T) {
	f, count := newFixture(t), 0
	w := mvcc.Writer{Batch: f.memory, Count: func(n int) { count += n }}
	for _, name := range []string{"{k}a", "{k}b", "{k}b", "{k}c"} {
		f.check(w.PutIntent(2, 1, key(name), op.Write{Name: key(name)}))
	}
	_, err := w.Resolve(key("{k}a"), 1, false, 0)
	f.check(err)
	f.equal("the count", count, "2")
	f.equal("the intents", f.read(func(r mvcc.Reader, c *collector) error {
		return mvcc.Intents(r, op.SpaceKey, everywhere, func(i op.Intent) (bool, error) {
			c.add(string(i.Name.Key))
			return true, nil
		})
	}), "{k}b {k}c")
}

func TestAdmit(t *testing.T) {
	f := newFixture(t).write(5, "a=1 b="+strings.Repeat("x", 1001)).intent(6, "c")
	f.check(f.writer().PutIntent(6, 6, key("d"), op.Write{Name: key("d"), Value: make([]byte, 1025)}))
	admit := func(since op.Timestamp, primary string, w op.Write) (room int, err error) {
		room, _, err = mvcc.Admit(f.memory, 6, since, key(primary), &w)
		return room, err
	}
	if _, err := admit(4, "p", op.Write{Name: key("a")}); !errors.Is(err, mvcc.ErrConflict) {
		t.Errorf("a version above the snapshot: %v", err)
	}
	base, err := admit(5, "p", op.Write{Name: key("a")})
	f.check(err)
	// The room grows at least by what the batch must hold in addition.
	for what, c := range map[string]struct {
		primary string
		write   op.Write
		more    int
	}{
		"the old value":       {"p", op.Write{Name: key("b")}, 1000},
		"the value":           {"p", op.Write{Name: key("a"), Value: make([]byte, 1025)}, 1025 + mvcc.RowBytes},
		"the events":          {"p", op.Write{Name: key("a"), Events: make([]byte, 1000)}, 1000},
		"the primary":         {strings.Repeat("p", 1001), op.Write{Name: key("a")}, 1000},
		"a chunk to be freed": {"p", op.Write{Name: key("d")}, mvcc.RowBytes},
	} {
		if room, err := admit(5, c.primary, c.write); err != nil || room < base+c.more {
			t.Errorf("%s adds %d bytes, want at least %d (%v)", what, room-base, c.more, err)
		}
	}
}

// The deletion of an idempotency record leaves no tombstone.
func TestUnchangedIdempotencyRecord(t *testing.T) {
	f, n := newFixture(t), op.Name{Space: op.SpaceIdem, Key: []byte("s"), Sub: []byte("k")}
	expired := op.ReadVersion{Name: n, TS: 1}
	same, err := mvcc.Unchanged(f.memory, expired, 5)
	f.equal("after the deletion", fmt.Sprint(same, err), "true <nil>")
	var w mvcc.Working
	w.Reset(f.memory, 7)
	_, err = w.Put(n, mvcc.Record{Type: op.TypeString})
	f.check(errors.Join(err, w.Flush(f.writer())))
	same, err = mvcc.Unchanged(f.memory, expired, 5)
	f.equal("after another write", fmt.Sprint(same, err), "false <nil>")
}

func TestDamagedIntentsAndChunks(t *testing.T) {
	for name, row := range map[string][]byte{
		"locked": storage.AppendIntent(nil, key("locked")),
		"large":  storage.AppendChunk(nil, key("large"), 1, 0),
	} {
		f := newFixture(t).write(1, "large="+large).intent(2, "locked")
		good := f.memory[string(row)]
		for _, damaged := range [][]byte{{}, good[:9], slices.Concat([]byte{0}, good[1:]), slices.Concat([]byte{9}, good[1:])} {
			f.memory.Set(row, damaged)
			if _, _, err := mvcc.NewAt(f.memory, 5).Get(key(name)); !errors.Is(err, mvcc.ErrDamaged) {
				t.Errorf("%s, stored as %.9x: %v", name, damaged, err)
			}
		}
	}
}
