// Package delay provides a TCP proxy that adds latency. It needs no privileges and no kernel
// module, and it delays only the connections that pass through it. It does not model loss,
// bandwidth or TCP's congestion window.
package delay

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"

	"kahuna/internal/base/clock"
)

const (
	readBytes = 64 << 10
	// chunksMax bounds the reads in flight per direction. Beyond it the sender blocks.
	chunksMax = 1024

	dialTimeout = 3 * time.Second
	dialPause   = 20 * time.Millisecond
)

// Proxy forwards connections to one address.
type Proxy struct {
	listener net.Listener
	target   string
	oneWay   time.Duration
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// chunk is the data of one read and the time at which it is forwarded.
type chunk struct {
	data []byte
	due  time.Time
}

// Listen starts a proxy from addr to target that delays each direction by half of roundTrip.
func Listen(addr, target string, roundTrip time.Duration) (*Proxy, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &Proxy{listener: listener, target: target, oneWay: roundTrip / 2, cancel: cancel}
	p.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.running.Go(func() { p.serve(ctx, client) })
		}
	})
	return p, nil
}

// Addr returns the address on which the proxy listens.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Close closes all connections and waits for the proxy's goroutines.
func (p *Proxy) Close() error {
	err := p.listener.Close()
	p.cancel()
	p.running.Wait()
	return err
}

// serve forwards both directions. When one ends, it closes both connections.
func (p *Proxy) serve(ctx context.Context, client net.Conn) {
	defer client.Close()
	server, err := p.dial(ctx)
	if err != nil {
		return // The client sees a closed connection and dials again.
	}
	defer server.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, ends := range [][2]net.Conn{{client, server}, {server, client}} {
		chunks := make(chan chunk, chunksMax)
		p.running.Go(func() { p.receive(ctx, ends[0], chunks) })
		p.running.Go(func() { forward(ends[1], chunks); cancel() })
	}
	<-ctx.Done()
}

// dial connects to the target, and waits for one that does not listen yet. The client cannot retry by itself, because
// the proxy has accepted its connection. A ZooKeeper follower, for example, would give up a leader that is just starting.
func (p *Proxy) dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	for {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", p.target)
		if err == nil || !clock.Pause(ctx, dialPause) {
			return conn, err
		}
	}
}

// receive reads without waiting for earlier chunks, so that their delays overlap.
func (p *Proxy) receive(ctx context.Context, from net.Conn, chunks chan<- chunk) {
	defer close(chunks)
	buf := make([]byte, readBytes)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		select {
		case chunks <- chunk{bytes.Clone(buf[:n]), time.Now().Add(p.oneWay)}:
		case <-ctx.Done():
			return
		}
	}
}

// forward writes each chunk when it is due.
func forward(to net.Conn, chunks <-chan chunk) {
	t, err := newTimer()
	if err != nil {
		return
	}
	defer t.close()
	for c := range chunks {
		if t.sleep(time.Until(c.due)) != nil {
			return
		}
		if _, err := to.Write(c.data); err != nil {
			return
		}
	}
}
