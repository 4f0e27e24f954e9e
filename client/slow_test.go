package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

// The tests in this file check each timeout with the slowest healthy cluster, and with the fault that it detects.

const (
	slowestWrite       = 4500 * time.Millisecond
	slowestTransaction = 25 * time.Second
)

// slowDown is serveLeases with a delay for the calls with a prefix.
func (f *fake) slowDown(prefix string, delay time.Duration) {
	f.serveLeases(func(call string) string {
		if strings.HasPrefix(call, prefix) {
			f.stall(delay)
		}
		return replyTo("LOCKEXTEND", ":1\r\n")(call)
	})
}

// acquireX acquires the lock x with a "TTL", on a "lease" or in an "election", and returns its release.
func acquireX(ctx context.Context, p *Pool, kind string, wait time.Duration) (_ func(context.Context) error, err error) {
	r := LockRequest{Names: []string{"x"}, Wait: wait}
	switch kind {
	case "election":
		leadership, err := p.Election("x", 0).Campaign(ctx, "me")
		return leadership.Resign, err
	case "lease":
		if r.Lease, err = p.Grant(ctx, time.Hour); err != nil {
			return nil, err
		}
	}
	hold, err := p.Acquire(ctx, r)
	return hold.Unlock, err
}

// about reports whether d is want, apart from the pauses between retries.
func about(d, want time.Duration) bool { return d >= want && d <= want+100*time.Millisecond }

func TestSlowRequestsAreNotRepeated(t *testing.T) {
	for _, test := range []struct {
		kind, command string
		wait, delay   time.Duration
		requests      int
	}{
		{"TTL", "LOCK ", Forever, waitSlice + slowestWrite, 1},
		{"TTL", "LOCK ", time.Second, time.Second + slowestWrite, 1},
		{"TTL", "LOCK ", 0, slowestWrite, 1},
		{"TTL", "LOCK ", 0, slowestTransaction, 2}, // The request waits for a fenced write.
		{"TTL", "UNLOCK", 0, slowestWrite, 1},
		{"lease", "LOCK ", Forever, waitSlice + slowestTransaction, 1},
		{"lease", "LOCK ", time.Second, time.Second + slowestTransaction, 1},
		{"lease", "LOCK ", 0, slowestTransaction, 1},
		{"lease", "UNLOCK", 0, slowestTransaction, 1},
		{"election", "LOCK ", Forever, waitSlice + slowestWrite, 1},
		{"election", "LOCK ", Forever, waitSlice + slowestTransaction, 2}, // Only an overdue reply reveals a split.
		{"election", "KSET", Forever, slowestTransaction, 1},
		{"election", "LEASE REVOKE", Forever, slowestTransaction, 1},
	} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.slowDown(test.command, test.delay)
			release, err := acquireX(seconds(t, 60), p, test.kind, test.wait)
			if err == nil {
				err = release(t.Context())
			}
			time.Sleep(time.Minute)
			if got := len(f.called(test.command)); err != nil || got != test.requests {
				t.Errorf("%v: error %v after %d requests", test, err, got)
			}
		})
	}
}

func TestSlowTransactionAcquiresSeveralLocks(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.intercept(func(call string) string {
			if call == "EXEC" {
				f.stall(slowestTransaction)
			}
			return ""
		})
		if _, err := p.Acquire(t.Context(), LockRequest{Names: []string{"x", "y"}}); err != nil || len(f.called("EXEC")) != 1 {
			t.Errorf("%v after %q", err, f.called(""))
		}
	})
}

func TestLeadershipOutlastsSlowWrites(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveLeases(func(call string) string {
			if call != "PING" && call != "TIMESTAMP" && !strings.HasPrefix(call, "HELLO") {
				f.stall(slowestWrite)
			}
			return ""
		})
		leadership, err := p.Election("x", 0).Campaign(t.Context(), "me")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if err := errors.Join(context.Cause(leadership.Context()), leadership.Resign(t.Context())); err != nil {
			t.Error(err)
		}
	})
}

func TestWaitOnALeaseEndsAtASilentServer(t *testing.T) {
	for want, fault := range map[time.Duration]func(*balancer){
		(10 + 2) * time.Second: (*balancer).freeze, // The release finds no server either.
		(1 + 30) * time.Second: (*balancer).forget,
	} {
		balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
			f.slowDown("LOCK ", time.Second)
			time.AfterFunc(time.Millisecond, func() { fault(n) })
			if _, err := acquireX(t.Context(), p, "lease", time.Second); !Uncertain(err) || !about(time.Since(f.began), want) {
				t.Errorf("%v after %v, want an unknown outcome after %v", err, time.Since(f.began), want)
			}
		})
	}
}

func TestWaiterLeavesASecondSilentConnection(t *testing.T) {
	for kind, want := range map[string]time.Duration{"TTL": (11 + 8) * time.Second, "election": (11 + 33) * time.Second} {
		balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
			f.serveLeases(func(call string) string {
				if !strings.HasPrefix(call, "LOCK ") || time.Since(f.began) > 13*time.Second {
					return replyTo("LOCKEXTEND", ":1\r\n")(call)
				}
				f.stall(waitSlice)
				return "$-1\r\n"
			})
			time.AfterFunc(time.Second, n.forget)
			time.AfterFunc(12*time.Second, n.forget)
			if _, err := acquireX(t.Context(), p, kind, Forever); err != nil || time.Since(f.began) > want+time.Second {
				t.Errorf("%s: %v after %v, want a grant within %v", kind, err, time.Since(f.began), want)
			}
		})
	}
}

func TestReleaseLeavesASilentServer(t *testing.T) {
	for _, test := range []struct {
		kind       string
		frozen     bool // otherwise only the open connections are silent
		idle, want time.Duration
	}{
		{"TTL", false, time.Second, time.Second},
		{"TTL", true, time.Second, 2 * time.Second},
		{"TTL", false, 0, 6 * time.Second},
		{"lease", true, time.Second, 2 * time.Second},
		{"lease", true, 0, (9 + 2) * time.Second},
		{"election", false, 0, 30 * time.Second},
	} {
		balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
			f.serveLeases(noOverride)
			release, _ := acquireX(t.Context(), p, test.kind, 0)
			time.Sleep(test.idle)
			n.forget()
			if test.frozen {
				n.freeze()
			}
			err := release(t.Context())
			if took := time.Since(f.began) - test.idle; (err != nil) != test.frozen || !about(took, test.want) {
				t.Errorf("%v: error %v after %v", test, err, took)
			}
		})
	}
}

func TestInterruptedCallerLeavesASlowRelease(t *testing.T) {
	for _, closes := range []bool{false, true} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.slowDown("UNLOCK", slowestTransaction)
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			release, _ := acquireX(ctx, p, "lease", 0)
			if closes {
				interrupt = p.Close
			}
			interrupt()
			err := release(ctx)
			took := time.Since(f.began)
			time.Sleep(time.Minute)
			if !Uncertain(err) || took != 2*time.Second || len(f.called("UNLOCK")) != 1 {
				t.Errorf("%v after %v and %q", err, took, f.called("UNLOCK"))
			}
		})
	}
}

func TestInterruptedAcquisitionLeavesASlowRelease(t *testing.T) {
	for _, kind := range []string{"lease", "election"} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.slowDown("LOCK ", waitSlice)
			time.AfterFunc(time.Millisecond, func() {
				f.serveLeases(func(call string) string {
					if call != "PING" && !strings.HasPrefix(call, "HELLO") {
						f.stall(slowestTransaction)
					}
					return ""
				})
			})
			_, err := acquireX(seconds(t, 1), p, kind, Forever)
			took := time.Since(f.began)
			time.Sleep(20 * time.Second)
			if releases := append(f.called("UNLOCK"), f.called("LEASE REVOKE")...); err == nil || took != 3*time.Second || len(releases) != 1 {
				t.Errorf("%s: %v after %v and %q", kind, err, took, releases)
			}
		})
	}
}
