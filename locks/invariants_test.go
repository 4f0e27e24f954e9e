package locks

import (
	"strings"
	"testing"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/mvcc/viewtest"
)

// Each case simulates a bug, which the named assertion must detect.
func TestViolations(t *testing.T) {
	hold := func(owner string, token op.Timestamp) op.Hold {
		return op.Hold{Owner: []byte(owner), Token: token, Granted: token, TTLMilli: 100}
	}
	for i, c := range []struct {
		want string
		bug  func(l *lock, h *foundHold)
	}{
		{"within its permits", func(l *lock, h *foundHold) { l.grant([]byte("b"), expiry{ttlMilli: 100}) }},
		{"twice", func(l *lock, h *foundHold) { l.add(hold("a", 9)) }},
		{"must not decrease", func(l *lock, h *foundHold) { l.add(hold("b", 4)) }},
		{"must not decrease", func(l *lock, h *foundHold) {
			l.moveHolds()
			l.add(hold("b", 4))
		}},
		{"must be valid", func(l *lock, h *foundHold) { l.putHolder(&holder{}) }},
		{"belong to list", func(l *lock, h *foundHold) { l.putHolder(&holder{Hold: h.Hold, list: 3}) }},
		{"begin a new lease", func(l *lock, h *foundHold) { l.update(h) }},
		{"begin a new lease", func(l *lock, h *foundHold) {
			h.Granted, h.Started = 9, 1
			l.update(h)
		}},
		{"keep the token", func(l *lock, h *foundHold) {
			h.Granted, h.Token = 9, 9
			l.update(h)
		}},
		{"must not shorten", func(l *lock, h *foundHold) { l.assertNotShortened(h, expiry{ttlMilli: 99}) }},
	} {
		v := viewtest.New()
		v.Begin(9)
		h := foundHold{Hold: Hold{Hold: hold("a", 5)}}
		l := lock{Permits: 1, Holds: []Hold{h.Hold}, v: v, name: []byte("l")}
		if got := invariants.Catch(func() { c.bug(&l, &h) }); !strings.Contains(got, c.want) {
			t.Errorf("case %d: got the violation %q, want %q", i, got, c.want)
		}
	}
}
