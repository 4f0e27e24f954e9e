package daemon

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/server"
)

// fakeNode is a node that accepts connections and closes them.
type fakeNode struct {
	mu         sync.Mutex
	notReady   error
	closed     bool
	failed     chan error
	clients    *fakeClients
	collector  prometheus.Collector
	closeError error
	waited     atomic.Bool // AwaitSafeStop was called
	uncrowded  atomic.Bool // DisconnectCrowd was called before DrainLeaders
	handedOver atomic.Bool // while clients were still served
	leftOver   atomic.Bool // after the clients were shut down
}

func newFakeNode() *fakeNode {
	return &fakeNode{failed: make(chan error, 1), clients: newFakeClients(), collector: prometheus.NewRegistry()}
}

func (n *fakeNode) set(notReady error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.notReady = notReady
}

func (n *fakeNode) Ready() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.notReady
}

func (n *fakeNode) Close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return errors.New("closed twice")
	}
	n.closed = true
	return n.closeError
}

func (n *fakeNode) isClosed() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.closed
}

func (n *fakeNode) Failed() <-chan error  { return n.failed }
func (n *fakeNode) Console() http.Handler { return http.NotFoundHandler() }

func (n *fakeNode) Collector() prometheus.Collector { return n.collector }
func (n *fakeNode) Clients() clients                { return n.clients }

// AwaitSafeStop acts like a node that its cluster always needs.
func (n *fakeNode) AwaitSafeStop(ctx context.Context, report func(error)) error {
	n.waited.Store(true)
	report(errors.New("partition 1 needs this node"))
	<-ctx.Done()
	return ctx.Err()
}

func (n *fakeNode) DisconnectCrowd(context.Context) { n.uncrowded.Store(!n.handedOver.Load()) }

func (n *fakeNode) IsMaster() bool { return false }

func (n *fakeNode) HandOverMaster(context.Context) {}

func (n *fakeNode) AbortCommands() {}

func (n *fakeNode) DrainLeaders(context.Context) {
	select {
	case <-n.clients.down:
		n.leftOver.Store(true)
	default:
		n.handedOver.Store(true)
	}
}

// fakeClients accepts connections until Shutdown, which blocks until hold is closed.
type fakeClients struct {
	down      chan struct{} // closed when Shutdown begins
	hold      chan struct{} // Shutdown waits for it, or for its context
	mu        sync.Mutex
	listeners []net.Listener
	broken    map[server.PortKind]error // errors that Serve returns immediately
}

func newFakeClients() *fakeClients {
	c := &fakeClients{down: make(chan struct{}), hold: make(chan struct{}), broken: map[server.PortKind]error{}}
	close(c.hold)
	return c
}

func (c *fakeClients) Serve(l net.Listener, port server.PortKind) error {
	if err := c.broken[port]; err != nil {
		return err
	}
	c.mu.Lock()
	c.listeners = append(c.listeners, l)
	c.mu.Unlock()
	select {
	case <-c.down: // Shutdown was called before Serve
		l.Close()
	default:
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			<-c.down
			return server.ErrClosed
		}
		conn.Close()
	}
}

func (c *fakeClients) Shutdown(ctx context.Context) error {
	close(c.down)
	c.mu.Lock()
	for _, l := range c.listeners {
		l.Close()
	}
	c.mu.Unlock()
	select {
	case <-c.hold:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func openFake(context.Context, *config.Config, *ports, zerolog.Logger) (runningNode, error) {
	return newFakeNode(), nil
}

// testTimeout bounds every wait in these tests.
const testTimeout = 2 * time.Minute
