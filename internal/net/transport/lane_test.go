package transport

import (
	"bytes"
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/raftgroup"
)

const heartbeatKind = 0x07

// slowConn carries 256 KiB per second in each direction.
type slowConn struct{ net.Conn }

const slowPiece = 16 << 10

func slowDown(n int) { time.Sleep(time.Duration(n) * time.Second / (256 << 10)) }

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), slowPiece)])
	slowDown(n)
	return n, err
}

func (c slowConn) Write(p []byte) (int, error) {
	slowDown(len(p))
	return c.Conn.Write(p)
}

// sizedHandler responds with as many MiB as the second byte of a request says, and records the
// peers that are reported down.
type sizedHandler struct {
	raftgroup.NetworkHandler
	down chan string
}

func (sizedHandler) HandleCall(_ context.Context, request []byte) ([]byte, error) {
	return make([]byte, int(request[1])<<20), nil
}

func (h sizedHandler) HandlePeerDown(addr string) { h.down <- addr }

func withSlowLink(t *testing.T, test func(call func(timeout time.Duration, request ...byte) error)) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		p.wrap = func(c net.Conn) net.Conn { return slowConn{c} }
		h := sizedHandler{down: make(chan string, 16)}
		a, b := p.node(t, "a", h), p.node(t, "b", h)
		defer p.close(t, b)
		defer p.close(t, a)
		test(func(timeout time.Duration, request ...byte) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			_, err := a.Call(ctx, "b", request)
			return err
		})
	})
}

func TestSmallCallsDoNotQueueBehindLargeRequest(t *testing.T) {
	withSlowLink(t, func(call func(time.Duration, ...byte) error) {
		large := make(chan error)
		go func() { large <- call(time.Minute, append([]byte{0x20, 0}, bytes.Repeat([]byte{1}, 1<<20)...)...) }()
		time.Sleep(time.Second)
		if err := errors.Join(call(100*time.Millisecond, heartbeatKind, 0), call(100*time.Millisecond, 0x20, 0), <-large); err != nil {
			t.Error(err)
		}
	})
}

func TestCallsDoNotQueueBehindProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newPipes(), sizedHandler{down: make(chan string, 16)}
		p.wrap = func(c net.Conn) net.Conn { return slowConn{c} }
		a, b := p.node(t, "a", h), p.node(t, "b", h)
		defer p.close(t, b)
		defer p.close(t, a)
		go a.Probe(t.Context(), "b", []byte{heartbeatKind, 1})
		time.Sleep(time.Second)
		began := time.Now()
		for _, request := range [][]byte{{heartbeatKind, 0}, {0x20, 0}, make([]byte, raftgroup.LargeBytes+1)} {
			if _, err := a.Call(t.Context(), "b", request); err != nil || time.Since(began) > time.Second {
				t.Errorf("a call of kind %#x ended after %v with %v", request[0], time.Since(began), err)
			}
		}
		time.Sleep(time.Minute)
	})
}

// A large response and the one behind it arrive after their deadlines, and heartbeats pass them.
func TestLargeResponseOutlastsDeadline(t *testing.T) {
	withSlowLink(t, func(call func(time.Duration, ...byte) error) {
		large := make(chan error)
		go func() { large <- call(time.Second, 0x20, 1) }()
		time.Sleep(time.Second / 2)
		began := time.Now()
		if err := call(time.Second, heartbeatKind, 0); err != nil || time.Since(began) > 100*time.Millisecond {
			t.Errorf("a heartbeat took %v: %v", time.Since(began), err)
		}
		if err := errors.Join(call(time.Second, 0x20, 0), <-large); err != nil {
			t.Error(err)
		}
	})
}

// A peer is reported down when it has closed its port, and not when it only reconnects.
func TestPeerDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newPipes(), sizedHandler{down: make(chan string, 16)}
		follower, leader := p.node(t, "follower", h), p.node(t, "leader", newHandler())
		defer p.close(t, follower)
		for _, end := range []func(){leader.Reconnect, func() { p.close(t, leader) }} {
			if len(h.down) > 0 {
				t.Error("a peer that is up was reported down")
			}
			if _, err := leader.Call(t.Context(), "follower", []byte{heartbeatKind, 0}); err != nil {
				t.Error(err)
			}
			end()
			synctest.Wait()
		}
		if len(h.down) == 0 || <-h.down != "leader" {
			t.Error("the peer was not reported down")
		}
	})
}

// An open lane keeps working when no further one can be dialed. Connect reveals that, and a call on such a
// lane fails unsent at its send deadline.
func TestLaneThatCannotBeOpened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newPipes(), sizedHandler{down: make(chan string, 16)}
		a, b := p.node(t, "a", h), p.node(t, "b", h)
		defer p.close(t, b)
		defer p.close(t, a)
		if _, err := a.Call(t.Context(), "b", []byte{heartbeatKind, 0}); err != nil {
			t.Fatal(err)
		}
		p.set(func() { p.hole = true })
		sendBy := time.Now().Add(100 * time.Millisecond)
		ctx, data := raftgroup.WithSendDeadline(t.Context(), sendBy), []byte{raftgroup.KindLast + 1, 0}
		if _, err := a.Call(ctx, "b", data); !errors.Is(err, raftgroup.ErrUnreachable) || !time.Now().Equal(sendBy) {
			t.Errorf("%v after its send deadline, the call ended with %v", time.Since(sendBy), err)
		}
		if _, err := a.Call(ctx, "b", []byte{heartbeatKind, 0}); err != nil {
			t.Errorf("a call on the open lane ended with %v", err)
		}
		if err := a.Connect(t.Context(), "b"); !errors.Is(err, raftgroup.ErrUnreachable) {
			t.Errorf("Connect returned %v", err)
		}
		p.set(func() { p.hole = false })
		time.Sleep(redialMax)
		if err := a.Connect(t.Context(), "b"); err != nil {
			t.Errorf("after the fault, Connect returned %v", err)
		}
	})
}
