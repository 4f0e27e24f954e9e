package nodesim

import (
	"bytes"
	"errors"
	"net"
	"sync"
	"time"

	"kahuna/tests/workload"
)

// listener accepts the RESP connections of one instance, which are pipes.
type listener struct {
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once

	mu   sync.Mutex
	open []net.Conn // the clients' ends
	dead bool
}

func newListener() *listener {
	return &listener{accepted: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *listener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

var errRefused = errors.New("connection refused")

func (l *listener) dial() (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case l.accepted <- far:
	case <-l.closed:
		return nil, errRefused
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open = append(l.open, near)
	if l.dead {
		near.Close()
		return nil, errRefused
	}
	return bufferedConn{near}, nil
}

// kill breaks all connections, so that no later reply reaches a client.
func (l *listener) kill() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dead = true
	for _, c := range l.open {
		c.Close()
	}
}

// bufferedConn writes in the background, because a pipe has no buffer and the server may reply before it
// has read a whole pipeline. The client must read the replies to one write before it makes the next.
type bufferedConn struct{ net.Conn }

func (c bufferedConn) Write(b []byte) (int, error) {
	request := bytes.Clone(b)
	go c.Conn.Write(request) // If it fails, the next read fails too.
	return len(b), nil
}

// conns returns one client's RESP connections to all nodes.
func (w *world) conns() (all []workload.Target) {
	for i := range w.size {
		c := w.load.NewConn(nodeName(i), "")
		c.Dial = func() (net.Conn, error) {
			time.Sleep(time.Millisecond)
			in := w.instance(i)
			if in == nil {
				return nil, errRefused
			}
			return in.clients.dial()
		}
		all = append(all, c)
	}
	return all
}
