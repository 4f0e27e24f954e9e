package client

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"
)

const uncertainReply = "-UNCERTAIN timed out\r\n"

// The fake's first grant has token 2.
func TestUnansweredLockIsGivenUp(t *testing.T) {
	const refusal = "-NOPERM no\r\n"
	const barrier, lookUp, byToken, plain = "UNLOCK x me TOKEN 1", "LOCKINFO x OWNER me", "UNLOCK x me TOKEN 2", "UNLOCK x me"
	for name, test := range map[string]struct {
		fixed bool
		lock  []string // the replies to LOCK
		want  []string
	}{
		"unique, answered":    {lock: []string{""}, want: []string{byToken}},
		"unique, not granted": {lock: []string{"drop", refusal}, want: []string{plain}},
		"unique, granted":     {lock: []string{"late drop", refusal}, want: []string{plain, plain}},
		"unique, repeated":    {lock: []string{uncertainReply, ""}, want: []string{plain, plain}},
		"fixed, answered":     {fixed: true, lock: []string{""}, want: []string{byToken}},
		"fixed, not granted":  {fixed: true, lock: []string{"drop", refusal}, want: []string{barrier, lookUp}},
		"fixed, granted":      {fixed: true, lock: []string{"late drop", refusal}, want: []string{barrier, lookUp, byToken}},
		"fixed, repeated":     {fixed: true, lock: []string{uncertainReply, ""}, want: []string{barrier, byToken}},
	} {
		bubble(t, func(t *testing.T, f *fake) {
			f.script(map[string][]string{"LOCK ": test.lock})
			h := f.claim(t, "me", 0, "x")
			defer h.close()
			h.unique = !test.fixed
			h.acquire(t.Context())
			sent := len(f.called(""))
			err := h.finish(t.Context(), releaseTimeout)
			if got := f.called("")[sent:]; err != nil || !slices.Equal(got, test.want) || f.owner("x") != "" {
				t.Errorf("%s: got %q and error %v, want %q; x is held by %q", name, got, err, test.want, f.owner("x"))
			}
		})
	}
}

// Try closes the connection only if it makes another attempt.
func TestUncertainLockClosesItsConnection(t *testing.T) {
	bubble(t, func(t *testing.T, f *fake) {
		f.script(map[string][]string{"LOCK ": {uncertainReply}})
		h := f.claim(t, "me", 0, "x")
		defer h.close()
		h.pool.try(t.Context(), "x", Policy{}, func(ctx context.Context, c *Client) error {
			err := h.takeOver(ctx, c, h.lock.Names, func(replace bool) error {
				_, err := c.Do(ctx, h.lockCommand("x", nil, replace)...)
				return err
			})
			if !Uncertain(err) || c.conn != nil {
				t.Errorf("got error %v and connection %v, want UNCERTAIN and none", err, c.conn)
			}
			return err
		})
	})
}

// A second process with the same owner gets the lock while the first one repeats its release.
func TestGivingUpSparesTheNextHold(t *testing.T) {
	for name, failures := range map[string]map[string][]string{
		"release unanswered": {"UNLOCK x me TOKEN 2": {"late drop", ""}},
		"barrier refused":    {"UNLOCK x me TOKEN 1": {"-CLUSTERDOWN no\r\n"}},
	} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			failures["LOCK "] = []string{"late drop", "-NOPERM no\r\n"}
			f.script(failures)
			go func() {
				for len(f.called("UNLOCK")) == 0 {
					time.Sleep(time.Millisecond)
				}
				time.Sleep(time.Millisecond) // shorter than the pause before a retry
				f.take("x", "me", time.Hour)
			}()
			p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, Owner: "me"})
			f.script(nil)
			sent := len(f.called("UNLOCK"))
			time.Sleep(time.Minute)
			late := strings.Join(f.called("UNLOCK")[sent:], ", ")
			if f.owner("x") != "me" || (late == "UNLOCK x me TOKEN 1") != (name == "barrier refused") {
				t.Errorf("%s: x is held by %q after %q", name, f.owner("x"), f.called(""))
			}
		})
	}
}
