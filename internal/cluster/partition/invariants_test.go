package partition

import (
	"strings"
	"testing"

	"kahuna/internal/base/invariants"
)

// Each case simulates a bug, which the named assertion must detect.
func TestViolations(t *testing.T) {
	for i, c := range []struct {
		want string
		bug  func(f *maxReadTimestamp)
	}{
		{"above all served reads", func(f *maxReadTimestamp) {
			f.raise(t.Context(), 10)
			f.at = 0
			f.admitNext(10)
		}},
		{"earlier entries", func(f *maxReadTimestamp) {
			f.admitNext(10)
			f.assertAdmissible(f.register(writeSet{}), 10)
		}},
		{"in log order", func(f *maxReadTimestamp) {
			f.register(writeSet{})
			f.admitNext(10)
		}},
		{"a read must wait", func(f *maxReadTimestamp) {
			f.admitNext(20)
			f.last = 0
			f.admitNext(10)
			f.raise(t.Context(), 10)
		}},
	} {
		var f maxReadTimestamp
		if got := invariants.Catch(func() { c.bug(&f) }); !strings.Contains(got, c.want) {
			t.Errorf("case %d: got the violation %q, want %q", i, got, c.want)
		}
	}
}
