package storage

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
)

// requireLive checks that a scan which skips dead spans finds a number of live names.
func requireLive(t *testing.T, s *Store, r KeyRange, want int) {
	t.Helper()
	snap := s.Snapshot()
	defer snap.Close()
	if got := len(visible(t, snap, r, op.MaxTimestamp, true)); got != want {
		t.Errorf("a scan of kind %c finds %d live names, want %d", r.Lo[0], got, want)
	}
}

// A name that is written during a step stays visible, also if the step cannot remember all writes.
func TestWriteDuringLearn(t *testing.T) {
	for _, overflow := range []bool{false, true} {
		s := openTest(t, disktest.Dir(t))
		writeNames(t, s, 0, 100, 5)
		r, written := bothOrders()[0], false
		learn(t, s, Learning{KeyRange: r, Tombstone: func(value []byte) (op.Timestamp, bool) {
			if !written {
				written = true
				for i := 0; overflow && i <= learnKeyBytesMax/50_000; i++ {
					set(t, s, string(AppendCurrent(nil, op.Key([]byte(strings.Repeat("k", 50_000))))), string(number(5)))
				}
				writeNames(t, s, 50, 51, 0)
			}
			return testTombstone(value)
		}})
		requireLive(t, s, r, 1)
	}
}

// An entry of the name index is dead only if its current record is outside the holes of a span.
func TestLearnNameIndexFromSpans(t *testing.T) {
	for _, revived := range []int{1, 60} { // The second breaks the span.
		s := openTest(t, disktest.Dir(t))
		writeNames(t, s, 0, 100, 5)
		learn(t, s, Learning{KeyRange: bothOrders()[0]})
		writeNames(t, s, 100-revived, 100, 0)
		learn(t, s, Learning{KeyRange: bothOrders()[1]})
		for _, r := range bothOrders() {
			requireLive(t, s, r, revived)
		}
		// A broken span has lost its holes, so it must not be saved.
		must(t, s.Close())
		requireLive(t, openTest(t, s.dir), bothOrders()[0], revived)
	}
}

// A step that ends early covers only what it has read, and the next one continues the run.
func TestLearnInSteps(t *testing.T) {
	const names = learnRows + 10
	s := openTest(t, disktest.Dir(t))
	for i := 0; i < names; i += 500 {
		writeNames(t, s, i, min(i+500, names), 5)
	}
	r := bothOrders()[0]
	next, _, err := s.DeadSpans().Learn(Learning{KeyRange: r, Tombstone: testTombstone})
	if rows := rowsStepped(t, s, r); next == nil || rows != names-learnRows || len(s.DeadSpans().current()) != learnRows/deadRowsCut {
		t.Errorf("after one step, a scan steps over %d rows and %d spans: %v", rows, len(s.DeadSpans().current()), err)
	}
	learn(t, s, Learning{KeyRange: KeyRange{next, r.Hi}})
	if rows := rowsStepped(t, s, r); rows > 0 {
		t.Errorf("after all steps, a scan steps over %d rows", rows)
	}
	must(t, s.Close())
	if _, _, err := s.DeadSpans().Learn(Learning{KeyRange: r}); !errors.Is(err, ErrClosed) || len(s.DeadSpans().current()) == 0 {
		t.Errorf("after Close: %v", err)
	}
}

// Replacing a range keeps the rest of the spans that it cuts, with their holes, and extends none.
func TestReplaceDeadSpans(t *testing.T) {
	describe := func(l deadList) (all []string) {
		for _, s := range l {
			all = append(all, string(s.lo)+"-"+string(s.hi)+string(slices.Concat(s.holes...)))
		}
		return all
	}
	l := deadList{{lo: []byte("c"), hi: []byte("k"), holes: [][]byte{[]byte("d"), []byte("j")}}}
	for bounds, want := range map[string][]string{"ab": {"c-kdj"}, "fg": {"c-fd", "g-kj"}, "ae": {"e-kj"}, "az": nil} {
		if got := describe(l.replace([]byte(bounds[:1]), []byte(bounds[1:]), nil)); !slices.Equal(got, want) {
			t.Errorf("replacing %s leaves %q, want %q", bounds, got, want)
		}
	}
}

func TestHolesAreBounded(t *testing.T) {
	s := &deadSpan{}
	for i := range 2 * deadHolesMin {
		s.addHole(number(uint64(i/2)), true)
	}
	if len(s.holes) != deadHolesMin {
		t.Errorf("%d keys left %d holes", deadHolesMin, len(s.holes))
	}
	full := &deadSpan{}
	full.addHole(number(1), false)
	for range 2 {
		s.addHole(number(99), true)
	}
	if !s.broken || s.holeBytes != 0 || !full.broken {
		t.Errorf("the spans are %+v and %+v", s, full)
	}
}

// The file of dead spans is only a cache, so anything unexpected in it is ignored.
func TestUnreadableDeadSpansAreIgnored(t *testing.T) {
	whole := deadList{{lo: []byte("d"), hi: []byte("e"), holes: [][]byte{[]byte("da")}}}.encode(7)
	body := whole[:len(whole)-crc32.Size]
	withChecksum := func(b []byte) []byte {
		return binary.LittleEndian.AppendUint32(slices.Clone(b), crc32.Checksum(b, castagnoli))
	}
	for name, content := range map[string][]byte{
		"short":          whole[:3],
		"another format": withChecksum(append([]byte{deadFileFormat + 1}, body[1:]...)),
		"without a hole": withChecksum(body[:len(body)-1]),
	} {
		if l := decodeDeadList(content, 7); l != nil || decodeDeadList(withChecksum(body), 7) == nil {
			t.Errorf("%s: %d spans", name, len(l))
		}
	}
}

func TestDeletionsAreSignalled(t *testing.T) {
	d := newDeadSpans(nil)
	for i := range deletionsSignalled {
		if len(d.Deleted()) > 0 {
			t.Fatalf("a signal after %d deletions", i)
		}
		d.CountDeletion(op.SpaceKey)
		d.CountDeletion(op.SpacePage)
	}
	if len(d.Deleted()) == 0 || d.Deletions(op.SpaceKey) != deletionsSignalled {
		t.Errorf("no signal after %d deletions", d.Deletions(op.SpaceKey))
	}
}
