package history

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/minio/minlz"

	"kahuna/internal/op"
)

// packedStore returns a store with one file, in which three names have 100 versions of 1,000 bytes each. change makes the
// next version.
func packedStore(t *testing.T, change func(rnd *rand.ChaCha8, version []byte)) *testStore {
	s, rnd := newTestStore(t), rand.NewChaCha8([32]byte{1})
	s.packs = func(_, _ []byte) bool { return true }
	rows, version := s.replace(slices.Repeat([]int{0, 1, 2}, 100)...), make([]byte, 1000)
	_, _ = rnd.Read(version)
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		change(rnd, version)
		rows[key] = append(rows[key][:HeaderBytes], version...)
	}
	s.flush(rows)
	return s
}

func changeOneByte(rnd *rand.ChaCha8, version []byte) { version[rnd.Uint64()%1000]++ }

// Every row can be sought in both directions and looked up, whether its pack has paid or not.
func TestPacks(t *testing.T) {
	for name, c := range map[string]struct {
		change             func(*rand.ChaCha8, []byte)
		bytesMin, bytesMax int64
		entriesMax         uint64
	}{
		"similar versions":   {changeOneByte, 0, 60_000, 42},
		"unrelated versions": {func(rnd *rand.ChaCha8, version []byte) { _, _ = rnd.Read(version) }, 300_000, 330_000, 300},
	} {
		t.Run(name, func(t *testing.T) {
			s := packedStore(t, c.change)
			s.must(s.open())
			if f := s.set.files[0]; f.bytes() < c.bytesMin || f.bytes() > c.bytesMax || f.entries > c.entriesMax || f.rows != 300 {
				t.Errorf("the file has %d bytes, %d entries and %d rows", f.bytes(), f.entries, f.rows)
			}
			sorted := slices.Sorted(maps.Keys(s.rows))
			var hint atomic.Int32
			for i, key := range sorted {
				for _, reverse := range []bool{false, true} {
					s.check(sorted, []byte(sorted[max(i-2, 0)]), append([]byte(key), 0), reverse)
				}
				s.must(s.checkLookup(sorted, []byte(key), &hint))
				s.must(s.checkLookup(sorted, rowKey(testName(i%3), op.Timestamp(i)), &hint))
			}
			s.edit(0, testSlots, Edit{Floor: s.now})
			s.compact()
			if s.compactor.Deleted() != 300 {
				t.Errorf("%d rows count as deleted", s.compactor.Deleted())
			}
		})
	}
}

// If each name has one pack, the estimates still see versions of all ages.
func TestSamplesOfPacks(t *testing.T) {
	s, rnd := newTestStore(t), rand.NewChaCha8([32]byte{2})
	s.packs = func(_, _ []byte) bool { return true }
	var names []int
	for i := range 128 * 6 {
		names = append(names, i%128)
	}
	rows, version := s.replace(names...), make([]byte, 1500)
	for i, key := range slices.Sorted(maps.Keys(rows)) {
		if i%6 == 0 {
			_, _ = rnd.Read(version)
		}
		rows[key] = append(rows[key][:HeaderBytes], version...)
	}
	s.flush(rows)
	var older int64
	s.set.Measure(nil, func(replaced op.Timestamp, bytes int64) {
		if replaced <= s.now/2 {
			older += bytes
		}
	})
	if total := s.set.Bytes(); older < total/3 || older > total*2/3 {
		t.Errorf("the older half of the versions counts as %d of %d bytes", older, total)
	}
}

// A damaged byte in a pack causes an error or changes nothing.
func TestDamagedPack(t *testing.T) {
	s := packedStore(t, changeOneByte)
	f, want := s.set.files[0], s.modelRows(slices.Sorted(maps.Keys(s.rows)), nil, nil)
	failed := 0
	for at := 0; at < int(f.bytes()); at += 211 {
		restore := s.overwrite(f, at, f.checker.Data()[at]^1)
		got, err := read(s.set.NewIterator(nil, nil, nil, false))
		restore()
		if isDamage(err) {
			failed++
		} else if !slices.Equal(got, want) {
			t.Fatalf("byte %d: got %d rows: %v", at, len(got), err)
		}
	}
	if failed == 0 {
		t.Error("no read has failed")
	}
}

func TestMalformedPack(t *testing.T) {
	row := append([]byte{timestampBytes + HeaderBytes}, make([]byte, timestampBytes+HeaderBytes)...)
	var p pack
	for i, content := range [][]byte{row, nil, row[:5], slices.Concat(row, []byte{1, 0}), bytes.Repeat([]byte{0xFF}, 20)} {
		block, _ := minlz.Encode(nil, content, minlz.LevelFastest)
		err := p.decode(&file{}, rowKey(testName(0), 1), append([]byte{packFormat}, block...))
		if isDamage(err) != (i > 0) {
			t.Errorf("content %x: %v", content, err)
		}
	}
	if err := p.decode(&file{}, nil, []byte{packFormat, 9, 0xFF}); !isDamage(err) {
		t.Errorf("an invalid block gives %v", err)
	}
}
