package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// waitOptions returns what follows the TTL in each LOCK.
func (f *fake) waitOptions() (all []string) {
	for _, call := range f.called("LOCK ") {
		all = append(all, strings.Join(strings.Fields(call)[4:], " "))
	}
	return all
}

func TestWaitConsistsOfSlices(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.take("x", "other", time.Hour)
		_, err := p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, Wait: 7 * time.Second})
		want := []string{"WAIT 3000 KEEP", "WAIT 3000 WAITED 3000 KEEP", "WAIT 1000 WAITED 6000"}
		if got := f.waitOptions(); !errors.Is(err, ErrHeld) || !slices.Equal(got, want) {
			t.Errorf("%v after %q, want %q", err, got, want)
		}
	})
}

// The server may have granted the lock during an earlier slice, so a quick reply says nothing about its TTL.
func TestGrantOfALaterSliceIsRenewedFirst(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.take("x", "other", 6100*time.Millisecond)
		mustLock(t, p)
		if len(f.called("LOCKEXTEND")) != 1 {
			t.Errorf("the hold was returned after %q", f.called(""))
		}
	})
}

// A waiter whose connection goes silent asks again with the time that it has waited, and so keeps its place. If
// the lock was granted on the silent connection, it gets that grant.
func TestWaiterLeavesASilentConnection(t *testing.T) {
	for _, heldFor := range []time.Duration{11 * time.Second, 17500 * time.Millisecond} {
		balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
			f.take("x", "other", heldFor)
			time.AfterFunc(10*time.Second, n.forget)
			hold := mustLock(t, p)
			last := f.waitOptions()[len(f.waitOptions())-1]
			var slice, waited int
			fmt.Sscanf(last, "WAIT %d WAITED %d", &slice, &waited)
			if time.Since(f.began) > 18*time.Second || waited/100 != 170 || waited+slice != 20000 || f.owner("x") != hold.Owner() {
				t.Errorf("after %v and %q, the lock is held by %q", time.Since(f.began), last, f.owner("x"))
			}
		})
	}
}

// A PING on another connection would succeed, so only the request's own silence can end it.
func TestRequestsLeaveASilentConnection(t *testing.T) {
	balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
		f.script(map[string][]string{"TIMESTAMP": {":1\r\n"}, "KSET": {":1\r\n"},
			"KWATCH OPEN": {"+OK\r\n"}, "KWATCH ADD": {":1\r\n"}, "KWATCH CANCEL": {":1\r\n"},
			"KWATCH READ": {"*1\r\n*4\r\n+1\r\n:20\r\n" + oneChange + "\r\n" + noError + "\r\n"}})
		for _, c := range []struct {
			name      string
			send      func() error
			limit     time.Duration
			uncertain bool
		}{
			{"Timestamp", func() error { _, err := p.Timestamp(t.Context()); return err }, 10 * time.Second, false},
			{"Set", func() error { _, err := p.Set(t.Context(), "k", "v"); return err }, 30 * time.Second, true},
			{"Watch", func() error {
				for _, err := range p.Watch(t.Context(), "k", 1) {
					return err
				}
				return nil
			}, 10 * time.Second, false},
		} {
			p.Timestamp(t.Context())
			n.forget()
			began := time.Now()
			if err := c.send(); (err != nil) != c.uncertain || Uncertain(err) != c.uncertain || time.Since(began) > c.limit {
				t.Errorf("%s: %v after %v", c.name, err, time.Since(began))
			}
		}
	})
}

// Close returns only when a waiter has released the grant whose reply it has not read.
func TestCloseLeavesNoHold(t *testing.T) {
	balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
		f.take("x", "other", 2*time.Second)
		failed := make(chan error, 1)
		go func() {
			_, err := p.Mutex("x", 0).Lock(t.Context())
			failed <- err
		}()
		time.Sleep(time.Second)
		n.forget()
		f.intercept(func(call string) string {
			f.stall(10 * time.Millisecond)
			return ""
		})
		time.Sleep(1500 * time.Millisecond)
		if f.owner("x") == "" {
			t.Error("the lock was not granted")
		}
		p.Close()
		if owner := f.owner("x"); owner != "" {
			t.Errorf("the lock is held by %q", owner)
		}
		if err := <-failed; !errors.Is(err, ErrClosed) {
			t.Error(err)
		}
	})
}

func TestUnlockAfterClose(t *testing.T) {
	balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
		hold := mustLock(t, p)
		p.Close()
		if err := hold.Unlock(t.Context()); err != nil || f.owner("x") != "" || n.open.Load() != 0 {
			t.Errorf("%v; held by %q, with %d open connections", err, f.owner("x"), n.open.Load())
		}
	})
}

func TestCancelledCampaignLeavesNothing(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.take("e", "other", time.Hour)
		f.script(map[string][]string{"LEASE GRANT": {":7\r\n"}, "LEASE RE": {":1\r\n"}})
		_, err := p.Election("e", 0).Campaign(seconds(t, 10), "v")
		synctest.Wait()
		if !errors.Is(err, context.DeadlineExceeded) || len(f.queue("e")) > 0 || len(f.called("LEASE REVOKE 7 HOLDER 0")) != 1 {
			t.Errorf("%v after %q", err, f.called(""))
		}
	})
}
