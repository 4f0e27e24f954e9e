package client

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestGridIsEarlyAndNeverLate(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ from, interval, want time.Duration }{
		{0, 5000 * ms, 5000 * ms}, {ms, 5000 * ms, 4999 * ms}, {199 * ms, 5000 * ms, 4801 * ms}, {0, 1100 * ms, 1000 * ms}, {100 * ms, 999 * ms, 999 * ms},
	} {
		if got := onGrid(time.Unix(1e9, 0).Add(c.from), c.interval, renewalStep); got != c.want {
			t.Errorf("%v from %v became %v, want %v", c.interval, c.from, got, c.want)
		}
	}
}

func TestRenewalsAndSlicesMeetOnTheGrid(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		time.Sleep(150*time.Millisecond + time.Microsecond)
		hold := mustLock(t, p)
		p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, Wait: 5500 * time.Millisecond})
		if got := f.waitOptions(); !slices.Contains(got, "WAIT 2950 KEEP") || !slices.Contains(got, "WAIT 2550 WAITED 2950") {
			t.Errorf("the slices were %q", got)
		}
		if got := hold.Expiry().Sub(f.began) - TTLDefault; got != 5*time.Second {
			t.Errorf("the renewal was sent at %v, want 5s", got)
		}
	})
}

// delayAll makes a server answer the commands with a prefix late.
func (f *fake) delayAll(d time.Duration, prefixes ...string) {
	f.intercept(func(call string) string {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(call, prefix) }) {
			f.stall(d)
		}
		return ""
	})
}

func TestSlowServerKeepsItsConnection(t *testing.T) {
	for _, holds := range []int{1, 5} {
		balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
			hold := mustLock(t, p)
			for i := 1; i < holds; i++ {
				if _, err := p.Mutex(fmt.Sprint("other", i), 0).Lock(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			before := n.dialed.Load()
			f.delayAll(3*time.Second, "PING", "TIMESTAMP", "LOCKEXTEND x")
			time.Sleep(time.Minute)
			if err, dialed := context.Cause(hold.Context()), n.dialed.Load()-before; err != nil || dialed != 1 {
				t.Errorf("%d holds: %v after %d new connections, want no loss and 1", holds, err, dialed)
			}
		})
	}
}

// A failover or a route can lead a renewal to a server to which the pool has no reserved connection.
func TestLateReplyCountsOnANewConnection(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		hold := mustLock(t, p)
		p.take(p.reserved, 0).Close()
		f.delayAll(4*time.Second, "TIMESTAMP", "LOCKEXTEND")
		time.Sleep(time.Minute)
		if err := context.Cause(hold.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestLateReplyCountsFromItsRequest(t *testing.T) {
	for reply, want := range map[string]time.Duration{"": 20 * time.Second, "$-1\r\n": 15 * time.Second, "-UNCERTAIN\r\n": 15 * time.Second} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			hold := mustLock(t, p)
			f.intercept(func(string) string { f.stall(7 * time.Second); return reply })
			time.Sleep(13 * time.Second)
			if got := hold.Expiry().Sub(f.began); got != want {
				t.Errorf("after the late reply %q, the hold ends at %v, want %v", reply, got, want)
			}
		})
	}
}

// A renewal has twice the time only while its server is slow, and then still has time for another connection.
func TestSlowServerThenSilentConnection(t *testing.T) {
	for recovers, want := range map[bool]time.Duration{true: 2500 * time.Millisecond, false: 5 * time.Second} {
		balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
			hold := mustLock(t, p)
			f.delayAll(3*time.Second, "TIMESTAMP", "LOCKEXTEND")
			time.Sleep(19 * time.Second)
			f.delayAll(0)
			if recovers {
				time.Sleep(5 * time.Second)
			}
			n.forget()
			<-hold.Renewed()
			due := hold.Expiry().Add(-10 * time.Second)
			select {
			case <-hold.Renewed():
			case <-hold.Context().Done():
			}
			if took := time.Since(due); took.Truncate(250*time.Millisecond) != want {
				t.Errorf("the renewal took %v, want %v", took, want)
			}
		})
	}
}

// A late PING renews nothing, so the attempt after it has no time for a doubled timeout.
func TestLatePingThenSilentConnection(t *testing.T) {
	balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
		hold := mustLock(t, p)
		if _, err := p.Mutex("other", 0).Lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		f.delayAll(3*time.Second, "PING", "TIMESTAMP")
		time.Sleep(10 * time.Second)
		f.delayAll(0)
		n.forget()
		time.Sleep(time.Minute)
		if err := context.Cause(hold.Context()); err != nil {
			t.Error(err)
		}
	})
}

// kahuna lock has only 4 s for a renewal of 15 s, so one pause of a node must not lengthen the next attempt.
func TestOneLateReplyKeepsTheTimeout(t *testing.T) {
	balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
		hold := mustLock(t, p)
		f.delayAll(2600*time.Millisecond, "LOCKEXTEND")
		time.Sleep(9 * time.Second)
		f.delayAll(0)
		n.forget()
		time.Sleep(4 * time.Second)
		if left := time.Until(hold.Expiry()); left < 14*time.Second {
			t.Errorf("3s after the renewal was due, the hold lasts %v", left)
		}
	})
}

// A node without a majority answers late too, but a renewal must not stay there.
func TestLateErrorIsNoSignOfSlowness(t *testing.T) {
	for reply, want := range map[string]bool{"": true, "-CLUSTERDOWN no leader\r\n": false} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			mustLock(t, p)
			f.intercept(func(string) string { f.stall(4 * time.Second); return reply })
			time.Sleep(9500 * time.Millisecond)
			p.renewer.mu.Lock()
			defer p.renewer.mu.Unlock()
			if got := p.renewer.slowness.late; got != want {
				t.Errorf("the late reply %q counts as slowness: %v", reply, got)
			}
		})
	}
}

func TestSlowServerIsLeftAfterAFailure(t *testing.T) {
	routed(t, []string{"n0", "n1"}, func(t *testing.T, c fakeCluster, p *Pool) {
		freeze := freezer(p, "n0")
		hold := mustLock(t, p)
		c["n1"].take("x", hold.Owner(), time.Hour)
		c["n0"].delayAll(3*time.Second, "LOCKEXTEND")
		c["n1"].delayAll(3*time.Second, "TIMESTAMP")
		time.Sleep(19 * time.Second)
		freeze()
		c["n1"].delayAll(0)
		time.Sleep(time.Minute)
		if err := context.Cause(hold.Context()); err != nil {
			t.Error(err)
		}
	})
}

// The late replies of earlier commands must not count for a renewal that was never sent.
func TestUnsentExchangeAwaitsNoLateReply(t *testing.T) {
	c := &conn{unread: 1, onLate: func(int, []Reply) {}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.stream(ctx, nil); err == nil || c.onLate != nil {
		t.Errorf("the handler is still set after %v", err)
	}
}

func TestRenewalsShowThatTheServerResponds(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		if _, err := p.Mutex("x", 9*time.Second).Lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		before := len(f.called("PING"))
		_, stop := p.monitorSlice(t.Context(), 0, writePatience)
		defer stop()
		time.Sleep(20 * time.Second)
		if pings := len(f.called("PING")) - before; pings > 0 {
			t.Errorf("the pool sent %d PINGs", pings)
		}
	})
}

// A job with a long grace period has no time for the whole DialTimeout.
func TestRenewalPassesAFrozenAddressQuickly(t *testing.T) {
	bubble(t, func(t *testing.T, f *fake) {
		var frozen atomic.Bool
		o := f.options()
		o.Addrs = []string{"a", "b", "c"}
		o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if frozen.Load() && addr == "a" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return f.options().Dial(ctx, network, addr)
		}
		p := NewPool(o)
		defer p.Close()
		hold := mustLock(t, p)
		p.take(p.reserved, 0).Close()
		frozen.Store(true)
		time.Sleep(6 * time.Second)
		if time.Until(hold.Expiry()) < 10*time.Second {
			t.Error("the renewal has spent over a second at the frozen address")
		}
	})
}

func TestIdlePoolChecksOnlyASilentLeader(t *testing.T) {
	routed(t, []string{"n0", "n1", "n2"}, func(t *testing.T, c fakeCluster, p *Pool) {
		freeze := freezer(p, "n1")
		warm(t, p)
		c["n1"].take(lowName, "other", time.Hour)
		granted := make(chan error)
		go func() {
			_, err := p.Mutex(lowName, 0).Lock(t.Context())
			granted <- err
		}()
		time.Sleep(15 * time.Second)
		before := len(c["n1"].called("PING"))
		time.Sleep(time.Minute + time.Millisecond)
		if pings := len(c["n1"].called("PING")) - before; pings > 0 {
			t.Errorf("an idle pool sent %d PINGs", pings)
		}
		freeze()
		c.lead("n2", "n2")
		began := time.Now()
		if err := <-granted; err != nil || time.Since(began) > 5*time.Second {
			t.Errorf("the waiter left the frozen leader after %v with %v", time.Since(began), err)
		}
	})
}

func TestFollowerKeepsNoConnectionForRoutes(t *testing.T) {
	routed(t, []string{"n0", "n1", "n2"}, func(t *testing.T, c fakeCluster, p *Pool) {
		c.lead("n1", "n1")
		for range 3 {
			warm(t, p)
			time.Sleep(2 * idleTimeout)
		}
		c.want(t, "CLUSTER MYID", map[string]int{"n0": 3, "n1": 3, "n2": 1})
		c.lead("n2", "n2")
		warm(t, p)
		p.Set(t.Context(), lowName, "moved")
		c.want(t, "KSET b moved", map[string]int{"n2": 1})
	})
}

func TestSpread(t *testing.T) {
	for spread, want := range map[bool]string{false: "10.0.0.1:1 a:1", true: "10.0.0.1:1 10.0.0.2:1 a:1 b:1 c:1"} {
		o, first := Options{Addrs: []string{"a:1", "b:1", "c:1"}, Spread: spread}, map[string]bool{}
		for range 200 {
			p := NewPool(o)
			r := p.resolvers[0]
			r.running = make(chan struct{})
			r.record([]string{"10.0.0.1", "10.0.0.2", "fd00::1"}, nil)
			first[p.o.Addrs[0]], first[r.targets[0]] = true, true
			if p.usesRoutes() == spread || o.Addrs[0] != "a:1" {
				t.Fatalf("spread %v: routes %v, and the caller's addresses are %q", spread, p.usesRoutes(), o.Addrs)
			}
			p.Close()
		}
		if got := strings.Join(slices.Sorted(maps.Keys(first)), " "); got != want {
			t.Errorf("spread %v: pools began at %s, want %s", spread, got, want)
		}
	}
}

// A timeout that suffices must not double, or a frozen node would leave no time for another.
func TestSlownessDoublesOnlyATimeoutThatIsTooShort(t *testing.T) {
	p := NewPool(Options{Addrs: []string{"unused:1"}})
	defer p.Close()
	for replyTime, want := range map[time.Duration]bool{900 * time.Millisecond: false, 1100 * time.Millisecond: true} {
		r := renewer{pool: p, slowness: slowness{late: true}}
		r.slowness.record(batchPlan{timeout: time.Second, failures: 1}, &batchResult{replyTime: replyTime}, 1800*time.Millisecond)
		if plan := r.plan([]*schedule{{ttl: TTLDefault, ends: p.clock.now().Add(time.Minute)}}); plan.kind != slowCluster || (plan.extra == plan.timeout) != want {
			t.Errorf("after a reply in %v, the plan is %+v", replyTime, plan)
		}
	}
}
