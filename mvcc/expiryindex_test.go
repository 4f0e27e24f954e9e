package mvcc_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// due returns the times of the entries in the expiry index.
func (f *fixture) due() (times []op.Timestamp) {
	for _, k := range f.rows(storage.KindExpiry) {
		at, _, err := storage.ParseExpiry([]byte(k))
		f.check(err)
		times = append(times, at)
	}
	return times
}

// From version 3 on, an entry stays if it is in the second half of the new version's life.
func TestRenewalKeepsItsExpiryEntry(t *testing.T) {
	for _, c := range []struct {
		rules        op.ClusterVersion
		expiry, want op.Timestamp
	}{{op.V3, 99, 99}, {op.V3, 100, 100}, {op.V3, 101, 100}, {op.V3, 180, 100}, {op.V3, 181, 181}, {op.V2, 101, 101}} {
		f := newFixtureAt(t, c.rules).write(10, "a=1/100").write(20, fmt.Sprint("a=2/", c.expiry))
		derived, _, err := mvcc.ExpiryOf(storage.AppendCurrent(nil, key("a")), f.current("a"))
		if err != nil || derived != c.want || !slices.Equal(f.due(), []op.Timestamp{c.want}) {
			t.Errorf("%+v: the index has %d, and the record implies %d (%v)", c, f.due(), derived, err)
		}
		f.equal("entries without an expiry time", f.write(30, "a=3").due(), "[]")
	}
}

func TestMoveExpiryEntry(t *testing.T) {
	f := newFixtureAt(t, op.V3).write(10, "a=1/100").write(20, "a=2/150")
	const need = 1 + 3*oneRow
	for _, step := range []struct {
		now  op.Timestamp
		room int
		err  error
		want string
	}{
		{99, need, nil, "false [100]"},
		{100, need - 1, mvcc.ErrNoRoom, "false [100]"},
		{100, need, nil, "true [150]"},
		{150, need, nil, "false [150]"},
	} {
		w := f.writer()
		w.Fits = func(bytes int) bool { return bytes <= step.room }
		moved, err := w.MoveExpiryEntry(key("a"), step.now)
		if got := fmt.Sprint(moved, f.due()); got != step.want || !errors.Is(err, step.err) {
			t.Errorf("%+v: got %s, %v", step, got, err)
		}
	}
	f.equal("versions", f.versions("a", 120), "[2@20#2 1@10#1]")
}

func TestImpossibleEntryTimeIsDamage(t *testing.T) {
	f := newFixtureAt(t, op.V3).write(10, "a=1/100").write(20, "a=2/120")
	record := f.current("a")
	for early, want := range map[byte]error{0: mvcc.ErrDamaged, 119: nil, 120: mvcc.ErrDamaged} {
		record[len(record)-2] = early // The field precedes the value.
		if _, err := mvcc.CurrentExpiry(f.memory, key("a")); !errors.Is(err, want) {
			t.Errorf("an entry that is early by %d: %v, want %v", early, err, want)
		}
	}
}

func TestHasExpiry(t *testing.T) {
	f := newFixture(t).write(10, "a=1/100 b=1")
	f.equal("with an expiry time", mvcc.HasExpiry(f.current("a")), "true")
	f.equal("without one", mvcc.HasExpiry(f.current("b")), "false")
	f.equal("a truncated record", mvcc.HasExpiry(f.current("a")[:1]), "false")
}
