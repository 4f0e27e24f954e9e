package history

import (
	"maps"
	"slices"
	"sync/atomic"
	"testing"

	"kahuna/internal/op"
)

// Lookup finds each row of a file at each time. A damaged byte anywhere in the file causes an error or changes nothing.
func TestLookup(t *testing.T) {
	s := newTestStore(t)
	s.flush(s.replace(slices.Repeat([]int{0, 1, 2, -2, 3, 4}, 15)...))
	f, sorted := s.set.files[0], slices.Sorted(maps.Keys(s.rows))
	var hint atomic.Int32
	lookUpAll := func(step op.Timestamp) (failed int) {
		for name := range 6 {
			for at := op.Timestamp(0); at <= s.now; at += step {
				err := s.checkLookup(sorted, rowKey(testName(name), at), &hint)
				if isDamage(err) {
					failed++
				} else {
					s.must(err)
				}
			}
		}
		return failed
	}
	if failed := lookUpAll(1); failed > 0 || f.bytes() < 2*blockBytes {
		t.Fatalf("%d lookups failed in an intact file of %d bytes", failed, f.bytes())
	}
	failed, index := 0, int(f.bytes())-f.table.IndexSize()-12
	for at := range int(f.bytes()) {
		if at >= index || at%97 == 0 {
			restore := s.overwrite(f, at, f.checker.Data()[at]^1<<(at%8))
			failed += lookUpAll(13)
			restore()
		}
	}
	if failed == 0 {
		t.Error("no lookup failed")
	}
}
