package client

import (
	"context"
	"errors"
	"runtime"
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

// A lock was lost if it was gone and no attempt of the release can have ended it.
func TestUnlockReportsALoss(t *testing.T) {
	const gone, refused = ":0\r\n", "-TRYAGAIN later\r\n"
	for name, test := range map[string]struct {
		names   []string
		replies map[string][]string
		lost    bool
	}{
		"held":                   {names: []string{"x"}},
		"named twice":            {names: []string{"x", "x"}},
		"gone":                   {[]string{"x"}, map[string][]string{"UNLOCK x": {gone}}, true},
		"one of two gone":        {[]string{"x", "y"}, map[string][]string{"UNLOCK y": {gone}}, true},
		"gone after a refusal":   {[]string{"x"}, map[string][]string{"UNLOCK x": {refused, gone}}, true},
		"reply lost":             {[]string{"x"}, map[string][]string{"UNLOCK x": {"late drop", ""}}, false},
		"uncertain":              {[]string{"x"}, map[string][]string{"UNLOCK x": {uncertainReply, gone}}, false},
		"repeated for the other": {[]string{"x", "y"}, map[string][]string{"UNLOCK y": {refused, ""}}, false},
		"other one uncertain":    {[]string{"x", "y"}, map[string][]string{"UNLOCK x": {gone}, "UNLOCK y": {uncertainReply, ""}}, true},
	} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			hold, err := p.Acquire(t.Context(), LockRequest{Names: test.names})
			if err != nil {
				t.Fatal(err)
			}
			f.script(test.replies)
			for range 2 {
				if err := hold.Unlock(t.Context()); errors.Is(err, ErrLost) != test.lost || !test.lost && err != nil {
					t.Errorf("%s: Unlock returned %v after %q", name, err, f.called("UNLOCK"))
				}
			}
		})
	}
}

func TestUnlockOnALeaseReportsALoss(t *testing.T) {
	for _, revoked := range []bool{false, true} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.serveLeases(replyTo("UNLOCK", ":0\r\n"))
			hold := mustAttach(t, p, LockRequest{Names: []string{"x"}})
			if revoked {
				hold.h.lock.Lease.Revoke(t.Context())
			}
			if err := hold.Unlock(t.Context()); errors.Is(err, ErrLost) == revoked {
				t.Errorf("revoked by its own process: %v; Unlock returned %v", revoked, err)
			}
		})
	}
}

func TestRevokeReportsALoss(t *testing.T) {
	const gone = "$-1\r\n"
	for name, test := range map[string]struct {
		replies []string
		lost    bool
	}{
		"live, without names":  {[]string{":0\r\n", gone}, false},
		"gone":                 {[]string{gone}, true},
		"gone after a refusal": {[]string{"-TRYAGAIN later\r\n", gone}, true},
		"reply lost":           {[]string{"drop", gone}, false},
		"uncertain":            {[]string{uncertainReply, gone}, false},
	} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.script(map[string][]string{"LEASE GRANT": {":7\r\n"}, "LEASE REVOKE": test.replies})
			lease, err := p.Grant(t.Context(), 0)
			if err != nil {
				t.Fatal(err)
			}
			for range 2 {
				if err := lease.Revoke(t.Context()); errors.Is(err, ErrLost) != test.lost || !test.lost && err != nil {
					t.Errorf("%s: Revoke returned %v", name, err)
				}
			}
		})
	}
}

// The lease of a leader outlives a LOCKBREAK, and then has only the key.
func TestResignReportsALoss(t *testing.T) {
	for reply, want := range map[string]error{":2\r\n": nil, ":1\r\n": ErrLost, "$-1\r\n": ErrLost} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.serveLeases(replyTo("LEASE REVOKE", reply))
			leadership, err := p.Election("e", 0).Campaign(t.Context(), "me")
			if err != nil {
				t.Fatal(err)
			}
			if err := leadership.Resign(t.Context()); !errors.Is(err, want) {
				t.Errorf("after the reply %q, Resign returned %v", reply, err)
			}
		})
	}
}

// The deadline of a hold does not depend on the goroutine that renews it.
func TestHoldIsLostIfItsRenewalNeverReturns(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		exits := renewal{pool: p, name: "x", ttl: 10 * time.Second, commands: [][]string{{"PING"}}, confirm: func([]Reply) error {
			runtime.Goexit()
			return nil
		}}
		k := exits.keep(p.open, p.clock.now().Add(exits.ttl), errLockOverdue)
		wantEnd(t, f, k.Context(), 9*time.Second, ErrLost)
	})
}
