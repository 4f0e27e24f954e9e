package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// pooled runs a test with a Pool on the fake server.
func pooled(t *testing.T, test func(t *testing.T, f *fake, p *Pool)) {
	t.Helper()
	bubble(t, func(t *testing.T, f *fake) {
		p := NewPool(f.options())
		defer p.Close()
		test(t, f, p)
	})
}

// script makes the server answer each command with the next of its replies, and then with the last.
func (f *fake) script(replies map[string][]string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.before = func(call string) string {
		for prefix, left := range replies {
			if strings.HasPrefix(call, prefix) {
				replies[prefix] = left[min(1, len(left)-1):]
				return left[0]
			}
		}
		return ""
	}
}

func mustLock(t *testing.T, p *Pool) *Hold {
	t.Helper()
	hold, err := p.Mutex("x", 0).Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return hold
}

func wantEnd(t *testing.T, f *fake, ctx context.Context, at time.Duration, cause error) {
	t.Helper()
	<-ctx.Done()
	if got := time.Since(f.began); got != at || !errors.Is(context.Cause(ctx), cause) {
		t.Errorf("the context ended after %v with %q, want %v and %q", got, context.Cause(ctx), at, cause)
	}
}

func TestHoldContext(t *testing.T) {
	t.Run("renewed until Unlock", func(t *testing.T) {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			hold := mustLock(t, p)
			time.Sleep(time.Hour)
			if err := hold.Context().Err(); err != nil || f.owner("x") != hold.Owner() {
				t.Errorf("%v, held by %q", err, f.owner("x"))
			}
			if err := errors.Join(hold.Unlock(t.Context()), hold.Unlock(t.Context())); err != nil || len(f.called("UNLOCK")) != 1 {
				t.Errorf("%v, %q", err, f.called("UNLOCK"))
			}
			wantEnd(t, f, hold.Context(), time.Hour, ErrReleased)
		})
	})
	t.Run("ends before the lease, counted from the request", func(t *testing.T) {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.before = func(call string) string {
				if strings.HasPrefix(call, "LOCKEXTEND") {
					return "-CLUSTERDOWN no leader\r\n"
				}
				if strings.HasPrefix(call, "LOCK ") {
					f.mu.Unlock()
					time.Sleep(2 * time.Second)
					f.mu.Lock()
				}
				return ""
			}
			wantEnd(t, f, mustLock(t, p).Context(), 14*time.Second, ErrLost)
			synctest.Wait()
			sent := len(f.called("LOCKEXTEND"))
			if time.Sleep(time.Minute); len(f.called("LOCKEXTEND")) != sent {
				t.Error("the renewal continued after the context ended")
			}
		})
	})
	t.Run("broken", func(t *testing.T) {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			hold := mustLock(t, p)
			f.take("x", "other", time.Hour)
			wantEnd(t, f, hold.Context(), 5*time.Second, ErrLost)
		})
	})
	t.Run("closed", func(t *testing.T) {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			hold := mustLock(t, p)
			p.Close()
			wantEnd(t, f, hold.Context(), 0, ErrClosed)
		})
	})
	t.Run("timer is late", func(t *testing.T) {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.script(map[string][]string{"LOCKEXTEND": {"drop"}})
			hold := mustLock(t, p)
			hold.timer.Stop()
			if time.Sleep(14 * time.Second); hold.Context().Err() == nil {
				t.Error("Err is nil after the deadline")
			}
		})
	})
}

// A grant that lands after a cancelled request and its first UNLOCK is released too.
func TestCancelledLockDoesNotLeak(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.before = func(call string) string {
			if strings.HasPrefix(call, "LOCK ") {
				time.AfterFunc(4*time.Second, func() { f.take("x", strings.Fields(call)[2], time.Hour) })
				return "drop"
			}
			return ""
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		defer cancel()
		if _, err := p.Mutex("x", time.Hour).TryLock(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("TryLock: %v", err)
		}
		if time.Sleep(5 * time.Second); f.owner("x") == "" {
			t.Error("the late grant did not happen")
		}
		if time.Sleep(5 * time.Second); f.owner("x") != "" {
			t.Errorf("the lock is still held; %q", f.called("UNLOCK"))
		}
	})
}

func TestLeaseContext(t *testing.T) {
	for last, at := range map[string]time.Duration{":0\r\n": 10 * time.Second, "drop": 19 * time.Second} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.script(map[string][]string{"LEASE GRANT": {"-UNCERTAIN\r\n", ":7\r\n"}, "LEASE RENEW 7": {":1\r\n", last}})
			lease, err := p.Grant(t.Context(), 0)
			if err != nil || lease.ID() != 7 {
				t.Fatalf("%v, %v", lease, err)
			}
			wantEnd(t, f, lease.Context(), at, ErrLost) // The grid absorbs the pause before the second GRANT.
		})
	}
}

// A write goes to the next server if the first is frozen, and is not sent to the frozen one.
func TestPoolLeavesFrozenServer(t *testing.T) {
	bubble(t, func(t *testing.T, f *fake) {
		f.script(map[string][]string{"KSET": {":1\r\n"}})
		o := f.options()
		running, dials := o.Dial, 0
		o.Addrs = []string{"frozen", "running"}
		o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == "running" {
				return running(ctx, network, addr)
			}
			dials++
			ours, theirs := net.Pipe()
			f.joined.Go(func() {
				in := bufio.NewReader(theirs)
				if args, _ := request(in); !slices.Equal(args, []string{"PING"}) {
					t.Errorf("the frozen server got %q", args)
				}
				io.Copy(io.Discard, in)
			})
			return ours, nil
		}
		p := NewPool(o)
		defer p.Close()
		for range 3 {
			if _, err := p.Set(t.Context(), "k", "v"); err != nil || dials != 1 {
				t.Errorf("%v after %d connections to the frozen server", err, dials)
			}
		}
	})
}

func TestOnlyIdempotentRequestsAreRepeated(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{"KSET": {"-TRYAGAIN\r\n", "drop"}, "SEQNEXT": {"drop", "-UNCERTAIN\r\n", ":5\r\n"}})
		if _, err := p.Set(t.Context(), "k", "v"); !Uncertain(err) || len(f.called("KSET")) != 2 {
			t.Errorf("Set: %v, %q", err, f.called("KSET"))
		}
		n, err := p.Sequence("s").Next(t.Context())
		if sent := f.called("SEQNEXT s IDEM"); n != 5 || err != nil || len(sent) != 3 || len(slices.Compact(sent)) != 1 {
			t.Errorf("Next: %d, %v, %q", n, err, f.called("SEQNEXT"))
		}
		f.script(map[string][]string{"SEQNEXT": {"drop", "-TRYAGAIN\r\n"}})
		if _, err := p.Sequence("s").Next(seconds(t, 5)); Unchanged(err) || !Uncertain(err) {
			t.Errorf("after an unanswered attempt: %v", err)
		}
	})
}

func TestTxn(t *testing.T) {
	status := func(s string) string { return "*2\r\n+" + s + "\r\n$-1\r\n" }
	const ok = ":9\r\n"
	for name, c := range map[string]struct {
		set, commit, status []string
		runs, commits       int
		uncertain           bool
	}{
		"conflict":     {[]string{ok}, []string{"-CONFLICT\r\n", ok}, nil, 2, 2, false},
		"broken early": {[]string{"drop", ok}, []string{ok}, nil, 2, 1, false},
		"committed":    {[]string{ok}, []string{"drop"}, []string{"drop", status("pending"), status("committed")}, 1, 1, false},
		"aborted":      {[]string{ok}, []string{"-UNCERTAIN\r\n", ok}, []string{status("aborted")}, 2, 2, false},
		"unknown":      {[]string{ok}, []string{"drop"}, []string{status("unknown")}, 1, 1, true},
		"pending":      {[]string{ok}, []string{"drop"}, []string{status("pending")}, 1, 1, true},
	} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.script(map[string][]string{"BEGIN": {":4\r\n"}, "KSET": c.set, "COMMIT": c.commit, "TXNSTATUS 4": c.status})
			ctx, runs := seconds(t, 60), 0
			err := p.Txn(ctx, func(tx *Tx) error {
				runs++
				tx.Set(ctx, "a", "1") // an ignored error must not let later commands escape the transaction
				tx.Set(ctx, "b", "1")
				return nil
			})
			commits := len(f.called("COMMIT"))
			if runs != c.runs || commits != c.commits || len(f.called("KSET b")) != commits || (err != nil) != c.uncertain || Uncertain(err) != c.uncertain {
				t.Errorf("%s: %v after %d runs; %q", name, err, runs, f.called(""))
			}
		})
	}
}

func TestTxnRollsBack(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{"BEGIN": {":4\r\n"}, "ROLLBACK": {"+OK\r\n"}})
		if err := p.Txn(t.Context(), func(*Tx) error { return errEnough }); err != errEnough || len(f.called("ROLLBACK")) != 1 {
			t.Errorf("%v; %q", err, f.called(""))
		}
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		err := p.Txn(t.Context(), func(tx *Tx) error {
			tx.Set(cancelled, "k", "v")
			return nil
		})
		if !errors.Is(err, context.Canceled) || Uncertain(err) || len(f.called("COMMIT")) > 0 {
			t.Errorf("with a cancelled command: %v; %q", err, f.called(""))
		}
	})
}

func TestBadRequestsAreNotSent(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		ctx := t.Context()
		failure := func(_ any, err error) error { return err }
		for i, err := range []error{
			failure(p.Do(ctx)),
			failure(p.Do(ctx, "multi")),
			failure(p.Do(ctx, "LEASE", "GRANT", "1000", "connection")),
			failure(p.Mutex("x", 15).Lock(ctx)),
			failure(p.Semaphore("x", 0, 0).Acquire(ctx)),
			failure(p.Acquire(ctx, LockRequest{})),
			failure(p.Acquire(ctx, LockRequest{Names: []string{"x"}, Owner: "a", Label: "b"})),
			failure(p.Acquire(ctx, LockRequest{Names: []string{"x"}, Label: strings.Repeat("x", LabelBytesMax+1)})),
			failure(p.Grant(ctx, -time.Second)),
			failure(NewPool(Options{}).Get(ctx, "k")),
		} {
			if err == nil || len(f.called("")) > 0 {
				t.Errorf("request %d: %v; %q", i, err, f.called(""))
			}
		}
	})
}

func TestEachConnectionGetsTheCurrentPassword(t *testing.T) {
	balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
		passwords := []string{"old", "", "new"}
		p.o.GetPassword = func(context.Context) (string, error) {
			password := passwords[0]
			passwords = passwords[1:]
			if password == "" {
				return "", &ServerError{"ERR the store of passwords has failed"}
			}
			return password, nil
		}
		f.script(map[string][]string{"AUTH": {"+OK\r\n"}})
		hold := mustLock(t, p)
		n.forget()
		time.Sleep(time.Minute)
		if got := f.called("AUTH"); hold.Context().Err() != nil || !slices.Equal(got, []string{"AUTH old", "AUTH new"}) {
			t.Errorf("%v after %q", context.Cause(hold.Context()), got)
		}
	})
}
