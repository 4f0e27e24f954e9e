package client

import (
	"context"
	"crypto/tls"
	"net"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// tlsHolder is a pool with TLS and three addresses, which holds a lock with a TTL of 15 s at the first.
type tlsHolder struct {
	hold      *Hold
	dials     atomic.Int64    // since the grant
	dialTimes [3]atomic.Int64 // in the order in which the pool tries the addresses
	latest    atomic.Int64    // the index of the last address that has accepted a connection
}

func holdWithTLS(t *testing.T, spread bool, test func(t *testing.T, f *fake, h *tlsHolder)) {
	t.Helper()
	certified := httptest.NewTLSServer(nil) // for its certificate
	defer certified.Close()
	bubble(t, func(t *testing.T, f *fake) {
		var p *Pool
		h := &tlsHolder{}
		dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
			h.dials.Add(1)
			i := slices.Index(p.o.Addrs, addr)
			if !sleep(ctx, time.Duration(h.dialTimes[i].Load())) {
				return nil, ctx.Err()
			}
			h.latest.Store(int64(i))
			ours, theirs := net.Pipe()
			f.joined.Go(func() { f.serve(tls.Server(theirs, &tls.Config{Certificates: certified.TLS.Certificates})) })
			return ours, nil
		}
		p = NewPool(Options{Addrs: []string{"a:1", "b:1", "c:1"}, Spread: spread, NoRouting: true, Dial: dial,
			TLS: &tls.Config{InsecureSkipVerify: true}})
		defer p.Close()
		var err error
		if h.hold, err = p.Acquire(t.Context(), LockRequest{Names: []string{"x"}, TTL: 15 * time.Second}); err != nil {
			t.Fatal(err)
		}
		h.dials.Store(0)
		test(t, f, h)
	})
}

// failFirstServer makes the first server refuse renewals, and the others take some time for them.
func (h *tlsHolder) failFirstServer(f *fake, replyTime time.Duration) {
	f.intercept(func(call string) string {
		switch {
		case !strings.HasPrefix(call, "LOCKEXTEND"):
		case h.latest.Load() == 0:
			return "-CLUSTERDOWN no majority\r\n"
		default:
			f.stall(replyTime)
		}
		return ""
	})
}

func TestFleetCompletesASlowHandshake(t *testing.T) {
	holdWithTLS(t, true, func(t *testing.T, f *fake, h *tlsHolder) {
		for i := range h.dialTimes {
			h.dialTimes[i].Store(int64(1900 * time.Millisecond))
		}
		h.failFirstServer(f, 2400*time.Millisecond)
		time.Sleep(time.Minute)
		if err := context.Cause(h.hold.Context()); err != nil || h.dials.Load() != 1 {
			t.Errorf("%v after %d dials, want one dial", err, h.dials.Load())
		}
	})
}

// The connection to the first server stays open, but must not keep the renewal from the third.
func TestRenewalLeavesASilentHandshake(t *testing.T) {
	for spread, reached := range map[bool]time.Duration{false: 6500 * time.Millisecond, true: 8 * time.Second} {
		holdWithTLS(t, spread, func(t *testing.T, f *fake, h *tlsHolder) {
			h.dialTimes[1].Store(int64(time.Hour))
			h.failFirstServer(f, 0)
			time.Sleep(reached)
			server := h.latest.Load()
			time.Sleep(time.Minute)
			if err := context.Cause(h.hold.Context()); err != nil || server != 2 {
				t.Errorf("spread %v: at server %d after %v, and then %v", spread, server, reached, err)
			}
		})
	}
}

func TestFleetLeavesASilentServerAndThenASilentHandshake(t *testing.T) {
	holdWithTLS(t, true, func(t *testing.T, f *fake, h *tlsHolder) {
		h.dialTimes[1].Store(int64(time.Hour))
		f.intercept(func(call string) string {
			if strings.HasPrefix(call, "LOCKEXTEND") && h.latest.Load() == 0 {
				f.stall(time.Minute)
			}
			return ""
		})
		time.Sleep(8600 * time.Millisecond)
		if h.latest.Load() != 2 {
			t.Error("the renewal has not reached the third server after one timeout and one share")
		}
	})
}
