package leases

import (
	"strings"
	"testing"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/mvcc/viewtest"
)

// Each case simulates a bug, which the named assertion must detect.
func TestViolations(t *testing.T) {
	for i, c := range []struct {
		want string
		bug  func(l *lease)
	}{
		{"sealed lease", func(l *lease) {
			l.loaded.Sealed = true
			l.put()
		}},
		{"sealed lease", func(l *lease) {
			l.loaded.Sealed = true
			l.amend()
		}},
		{"must not decrease", func(l *lease) {
			l.Binding--
			l.put()
		}},
		{"must make a version", func(l *lease) {
			l.Binding++
			l.amend()
		}},
		{"must make a version", func(l *lease) {
			l.TTLMilli++
			l.amend()
		}},
		{"must make a version", func(l *lease) {
			l.Sealed = true
			l.amend()
		}},
	} {
		v := viewtest.New()
		viewtest.Exec(t, v, &op.LeaseGrant{ID: 1, TTLMilli: 100}, Run)
		viewtest.Exec(t, v, &op.LeaseRenew{ID: 1, Rebind: true}, Run)
		l, res, err := load(v, 1, &op.Caller{})
		if !res.Done {
			t.Fatalf("load: %+v, %v", res, err)
		}
		if got := invariants.Catch(func() { c.bug(&l) }); !strings.Contains(got, c.want) {
			t.Errorf("case %d: got the violation %q, want %q", i, got, c.want)
		}
	}
}
