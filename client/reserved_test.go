package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// limited returns a Pool on a server that accepts limit connections, and the number that are open.
// The server has the address "fake", or those that are given.
func (f *fake) limited(limit int64, addrs ...string) (*Pool, *atomic.Int64) {
	o, open := f.options(), &atomic.Int64{}
	if len(addrs) > 0 {
		o.Addrs = addrs
	}
	o.Dial = func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		if open.Add(1) <= limit {
			f.joined.Go(func() {
				defer open.Add(-1)
				f.serve(theirs)
			})
			return ours, nil
		}
		open.Add(-1)
		f.joined.Go(func() {
			defer theirs.Close()
			request(bufio.NewReader(theirs))
			io.WriteString(theirs, "-"+tooManyClients+"\r\n")
		})
		return ours, nil
	}
	return NewPool(o), open
}

func TestBlockedRequestsShareOneLivenessCheck(t *testing.T) {
	bubble(t, func(t *testing.T, f *fake) {
		var waiters sync.WaitGroup
		defer waiters.Wait()
		p, open := f.limited(100)
		defer p.Close()
		f.take("x", "other", time.Hour)
		for range 10 {
			waiters.Go(func() { p.Do(t.Context(), "LOCK", "x", NewOwner(), "1000", "WAIT", "60000") })
		}
		time.Sleep(10 * time.Second)
		if n := open.Load(); n != 11 {
			t.Errorf("10 waiters have %d connections, want 11", n)
		}
	})
}

// Holders renew and release while waiters take every free connection, also after an error reply.
func TestWaitersLeaveRenewalsAConnection(t *testing.T) {
	bubble(t, func(t *testing.T, f *fake) {
		var waiters sync.WaitGroup
		defer waiters.Wait()
		p, _ := f.limited(5)
		defer p.Close()
		f.script(map[string][]string{"LOCKEXTEND": {"", "-TRYAGAIN\r\n", ""}})
		f.take("busy", "other", time.Hour)
		holds := map[string]*Hold{}
		for _, name := range []string{"a", "b", "c"} {
			hold, err := p.Mutex(name, 0).Lock(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			holds[name] = hold
		}
		for range 30 {
			waiters.Go(func() { p.Mutex("busy", 0).Lock(t.Context()) })
		}
		time.Sleep(42 * time.Second)
		for name, hold := range holds {
			if err := errors.Join(context.Cause(hold.Context()), hold.Unlock(t.Context())); err != nil || f.owner(name) != "" {
				t.Errorf("lock %s: %v; held by %q", name, err, f.owner(name))
			}
		}
	})
}

// slowOnce delays the first reply to a command, and replaces it unless reply is empty.
func (f *fake) slowOnce(command string, d time.Duration, reply string) {
	slow := true
	f.intercept(func(call string) string {
		if !slow || !strings.HasPrefix(call, command) {
			return ""
		}
		slow = false
		f.stall(d)
		return reply
	})
}

func TestSlowReplyAtTheLimitKeepsTheConnection(t *testing.T) {
	for _, addrs := range []string{"a", "a b c"} {
		bubble(t, func(t *testing.T, f *fake) {
			p, open := f.limited(100, strings.Fields(addrs)...)
			defer p.Close()
			hold := mustLock(t, p)
			time.Sleep(time.Second)
			open.Add(100)
			for addr := range p.o.Addrs {
				p.failOver(addr, addr) // closes the idle connections
			}
			f.slowOnce("LOCKEXTEND", 4*time.Second, "$-1\r\n") // As the reply to a later renewal, it would end the hold.
			time.Sleep(time.Minute)
			f.slowOnce("UNLOCK", 1500*time.Millisecond, "")
			if lost, err := context.Cause(hold.Context()), hold.Unlock(t.Context()); lost != nil || err != nil {
				t.Errorf("%s: the hold has ended with %v, and its release with %v", addrs, lost, err)
			}
		})
	}
}

func TestOverdueConnectionIsClosed(t *testing.T) {
	balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
		mustLock(t, p)
		n.forget()
		time.Sleep(time.Minute)
		if open := n.open.Load(); open != 1 {
			t.Errorf("%d connections are open after a new one has answered, want 1", open)
		}
		n.freeze()
		time.Sleep(time.Minute)
		if p.Close(); n.open.Load() != 0 {
			t.Errorf("%d connections are open after Close", n.open.Load())
		}
	})
}

func TestPartOfAReplyMakesAConnectionUnusable(t *testing.T) {
	for part, want := range map[string]bool{"": false, "*2\r\n:1\r\n": true} {
		bubble(t, func(t *testing.T, f *fake) {
			ours, theirs := net.Pipe()
			defer ours.Close()
			f.joined.Go(func() {
				request(bufio.NewReader(theirs))
				io.WriteString(theirs, part)
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			c := newConn(ours, "")
			if _, err := c.exchange(ctx, [][]string{{"PING"}}); err == nil || c.unusable != want {
				t.Errorf("after %q, the error is %v and unusable is %t", part, err, c.unusable)
			}
		})
	}
}

func TestLeaderStaysVisibleOrStepsDown(t *testing.T) {
	const (
		ours    = "*2\r\n$5\r\nlease\r\n:7\r\n"
		foreign = "*2\r\n$5\r\nlease\r\n:0\r\n"
		null    = "$-1\r\n"
		ok      = ":1\r\n"
	)
	for name, c := range map[string]struct {
		key, write string // the replies to the second check of the key and to the KSET after it
		writes     int    // 0 stands for any number
		cause      error
	}{
		"intact":      {ours, ok, 2, nil},
		"deleted":     {null, ok, 3, nil},
		"overwritten": {foreign, ok, 3, nil},
		"fenced":      {null, null, 3, errTaken},
		"denied":      {null, "-NOPERM\r\n", 0, errUnpublished},
	} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			reads, holds := []string{null, ours, ours, c.key}, ok
			if c.cause == nil {
				reads = append(reads, ours)
			}
			if c.cause == errTaken {
				holds = null
			}
			f.script(map[string][]string{"LEASE GRANT": {":7\r\n"}, "LEASE RENEW": {ok}, "LOCK ": {ok}, "LOCKINFO": {holds},
				"KGET": reads, "KSET": {ok, ok, c.write}})
			leadership, err := p.Election("e", 0).Campaign(t.Context(), "first")
			if err == nil {
				err = leadership.Proclaim(t.Context(), "second")
			}
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(TTLDefault + 3*keyCheckInterval)
			writes, cause := f.called("KSET"), context.Cause(leadership.Context())
			last := writes[len(writes)-1]
			if !errors.Is(cause, c.cause) || c.writes > 0 && len(writes) != c.writes || !strings.HasPrefix(last, "KSET e second LEASE 7 IFHELD e 1") {
				t.Errorf("%s: the leadership ended with %v after %q", name, cause, writes)
			}
			renewals := len(f.called("LEASE RENEW"))
			time.Sleep(TTLDefault)
			if renewed := len(f.called("LEASE RENEW")) > renewals; renewed != (c.cause == nil) {
				t.Errorf("%s: the lease is renewed: %t", name, renewed)
			}
		})
	}
}
