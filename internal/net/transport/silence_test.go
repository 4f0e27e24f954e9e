package transport

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// proxiedConn accepts and drops all data once it is silent.
type proxiedConn struct {
	net.Conn
	silent *atomic.Bool
}

func (c proxiedConn) Write(p []byte) (int, error) {
	if c.silent.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func callForASecond(n *Network, request string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := n.Call(ctx, "b", []byte(otherKind+request))
	return err
}

func TestSilentConnectionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, silent := newPipes(), new(atomic.Bool)
		p.wrap = func(c net.Conn) net.Conn { return proxiedConn{c, silent} }
		a, b := p.node(t, "a", newHandler()), p.node(t, "b", newHandler())
		defer p.close(t, a)
		defer p.close(t, b)
		mustCall(t, a, "b", otherKind+"echo x", "x")
		p.set(func() { p.wrap = nil })
		silent.Store(true)
		for began := time.Now(); callForASecond(a, "echo x") != nil; synctest.Wait() {
			if time.Since(began) > 6*time.Second {
				t.Fatal("the silent connection is still in use")
			}
		}
	})
}

func TestSlowCallsKeepTheirConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		a, b := p.node(t, "a", newHandler()), p.node(t, "b", newHandler())
		defer p.close(t, a)
		defer p.close(t, b)
		for range 20 {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(10*time.Second, cancel)
			if _, err := a.Call(ctx, "b", []byte(otherKind+"hang")); err != context.Canceled {
				t.Fatal(err)
			}
		}
		if dials := len(p.dialed()); dials != 1 {
			t.Errorf("%d connections were opened", dials)
		}
	})
}

// narrowConn sends 32 KiB per second.
type narrowConn struct{ net.Conn }

func (c narrowConn) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / (32 << 10))
	return c.Conn.Write(p)
}

func TestLongUploadKeepsItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		p.wrap = func(c net.Conn) net.Conn { return narrowConn{c} }
		a, b := p.node(t, "a", newHandler()), p.node(t, "b", newHandler())
		defer p.close(t, a)
		defer p.close(t, b)
		uploaded := make(chan error, 1)
		go func() {
			_, err := a.Call(t.Context(), "b", []byte(otherKind+"echo "+strings.Repeat("x", 2<<20)))
			uploaded <- err
		}()
		time.Sleep(time.Second)
		for range 5 {
			if callForASecond(a, "echo "+strings.Repeat("x", 70<<10)) == nil {
				t.Error("a call has passed the upload")
			}
			time.Sleep(10 * time.Second)
		}
		if err := <-uploaded; err != nil {
			t.Error(err)
		}
	})
}
