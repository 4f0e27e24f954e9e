package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// The tests in this file are about holds on a lease.

const (
	listedReply    = "*2\r\n+holders\r\n*1\r\n*4\r\n+owner\r\n+me\r\n+token\r\n:1\r\n"
	publishedReply = "*2\r\n+lease\r\n:7\r\n"
)

// serveLeases makes the server grant lease 7 and token 1, and confirm both, unless override returns a reply.
func (f *fake) serveLeases(override func(call string) string) {
	var granted atomic.Bool
	f.intercept(func(call string) string {
		if reply := override(call); reply != "" {
			return reply
		}
		if strings.HasPrefix(call, "LEASE GRANT") {
			return ":7\r\n"
		}
		if strings.HasPrefix(call, "LOCK ") {
			granted.Store(true)
		}
		if strings.HasPrefix(call, "UNLOCK") && !granted.Swap(false) && !strings.Contains(call, " TOKEN ") {
			return ":0\r\n" // A LOCK that the override has answered is not granted.
		}
		if strings.HasPrefix(call, "LEASE REVOKE") {
			return ":2\r\n" // the lock and the key of a leader
		}
		const one = ":1\r\n"
		command, _, _ := strings.Cut(call, " ")
		return map[string]string{"LEASE": one, "LOCK": one, "UNLOCK": one, "KSET": one, "LOCKINFO": listedReply, "KGET": publishedReply}[command]
	})
}

// replyTo returns an override for the calls with a prefix.
func replyTo(prefix, reply string) func(string) string {
	return func(call string) string {
		if strings.HasPrefix(call, prefix) {
			return reply
		}
		return ""
	}
}

func noOverride(string) string { return "" }

func mustAttach(t *testing.T, p *Pool, r LockRequest) *Hold {
	t.Helper()
	var err error
	if r.Lease, err = p.Grant(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	hold, err := p.Acquire(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return hold
}

func TestRequestsOnALeaseNameTheHolder(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveLeases(replyTo("UNLOCK", adoptedReply))
		hold := mustAttach(t, p, LockRequest{Names: []string{"x"}, Owner: "me"})
		time.Sleep(6 * time.Second)
		err := hold.Unlock(t.Context())
		want := []string{"LOCK x me 0 LEASE 7 HOLDER 0 REPLACE 0", "LOCKINFO x OWNER me", "UNLOCK x me TOKEN 1 LEASE 7 HOLDER 0"}
		if got := append(f.called("LOCK"), f.called("UNLOCK")...); !errors.Is(err, ErrLost) || !slices.Equal(got, want) {
			t.Errorf("%v after %q", err, got)
		}
	})
}

func TestAbandonedAcquisitionReleasesAsHolder(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveLeases(replyTo("LOCK ", "drop"))
		lease, _ := p.Grant(t.Context(), 0)
		p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, Lease: lease})
		time.Sleep(time.Minute)
		got := f.called("UNLOCK")
		if len(got) < 2 || slices.ContainsFunc(got, func(call string) bool { return !strings.HasSuffix(call, " LEASE 7 HOLDER 0") }) {
			t.Errorf("the releases are %q", got)
		}
	})
}

// A reply about a bad argument must not make the client omit the holder, because the previous holder of an adopted lease
// could then use it.
func TestBadArgumentKeepsTheHolderCheck(t *testing.T) {
	for _, command := range []string{"LOCK ", "UNLOCK", "LEASE RENEW", "LEASE REVOKE"} {
		for _, refusal := range []string{"ERR value is not an integer or out of range", "ERR syntax error"} {
			pooled(t, func(t *testing.T, f *fake, p *Pool) {
				refusals := []string{"-" + refusal + "\r\n"}
				f.serveLeases(func(call string) (reply string) {
					if strings.HasPrefix(call, command) && len(refusals) > 0 {
						reply, refusals = refusals[0], nil
					}
					return reply
				})
				lease, err := p.Grant(t.Context(), 0)
				if err != nil {
					t.Fatal(err)
				}
				var errs []error
				for range 2 {
					hold, err := p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, Lease: lease})
					if err == nil {
						time.Sleep(TTLDefault / 2)
						err = hold.Unlock(t.Context())
					}
					errs = append(errs, err)
				}
				err = errors.Join(append(errs, lease.Revoke(t.Context()))...)
				if hasCaller := command != "LEASE RENEW"; hasCaller && fmt.Sprint(err) != refusal {
					t.Errorf("%s: got the error %v, want %s", command, err, refusal)
				}
				sent := f.called(command)
				if len(sent) == 0 || slices.ContainsFunc(sent, func(call string) bool { return !strings.Contains(call, " HOLDER 0") }) {
					t.Errorf("after %q, the requests are %q", refusal, sent)
				}
			})
		}
	}
}

// Each release takes a transaction if the lease is in another partition.
func TestReleaseOfManyLocksContinuesInTheNextAttempt(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveLeases(func(call string) string {
			if strings.HasPrefix(call, "UNLOCK") {
				f.stall(10 * time.Millisecond)
			}
			return ""
		})
		r := LockRequest{Wait: Forever}
		for i := range 130 {
			r.Names = append(r.Names, fmt.Sprint(i))
		}
		if err := mustAttach(t, p, r).Unlock(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestSlowChecksDelayAndEndNothing(t *testing.T) {
	bubble(t, func(t *testing.T, f *fake) {
		var second atomic.Bool
		o := f.options()
		dial := o.Dial
		o.Addrs, o.Dial = []string{"first", "second"}, func(ctx context.Context, network, addr string) (net.Conn, error) {
			second.CompareAndSwap(false, addr == "second")
			return dial(ctx, network, addr)
		}
		p := NewPool(o)
		defer p.Close()
		f.serveLeases(noOverride)
		leadership, err := p.Election("e", 0).Campaign(t.Context(), "me")
		if err != nil {
			t.Fatal(err)
		}
		hold := mustAttach(t, p, LockRequest{Names: []string{"x"}})
		f.serveLeases(func(call string) string {
			if strings.HasPrefix(call, "LOCKINFO") || strings.HasPrefix(call, "KGET") {
				f.stall(7 * time.Second)
			}
			return ""
		})
		for range 61 {
			time.Sleep(time.Second)
			p.mu.Lock()
			if p.next != 0 {
				t.Errorf("the pool has moved to address %d", p.next)
			}
			p.mu.Unlock()
		}
		err = errors.Join(context.Cause(hold.Context()), context.Cause(leadership.Context()))
		if renewals := len(f.called("LEASE RENEW")); err != nil || renewals != 2*12 || !second.Load() {
			t.Errorf("%v after %d renewals; the checks have tried the second address: %t", err, renewals, second.Load())
		}
		f.serveLeases(replyTo("LOCKINFO", "$-1\r\n"))
		time.Sleep(10 * time.Second)
		if err := context.Cause(hold.Context()); err != errTaken {
			t.Errorf("the broken hold has ended with %v", err)
		}
	})
}

func TestGrantAfterAWaitNeedsNoCheck(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveLeases(func(call string) string {
			if strings.HasPrefix(call, "LOCK ") {
				f.stall(waitSlice)
			}
			return replyTo("LOCKINFO", "-TRYAGAIN\r\n")(call)
		})
		mustAttach(t, p, LockRequest{Names: []string{"x"}, Wait: Forever})
	})
}

func TestCheckBorrowsTheReservedConnectionAtTheLimit(t *testing.T) {
	bubble(t, func(t *testing.T, f *fake) {
		p, _ := f.limited(2)
		defer p.Close()
		f.serveLeases(replyTo("LOCKINFO", "$-1\r\n"))
		hold := mustAttach(t, p, LockRequest{Names: []string{"x"}})
		defer p.get(currentAddr).Close() // A waiter takes the other connection.
		time.Sleep(10 * time.Second)
		if err := context.Cause(hold.Context()); err != errTaken {
			t.Errorf("the broken hold has ended with %v", err)
		}
	})
}
