package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/raftgroup"
)

// Network is one node's endpoint. It is safe for concurrent use.
type Network struct {
	cfg     Config
	mode    mode
	log     zerolog.Logger
	tasks   *taskgroup.Stopper // all goroutines and outgoing streams
	ctx     context.Context    // the context of tasks
	handler atomic.Pointer[raftgroup.NetworkHandler]
	secrets atomic.Pointer[[][]byte] // the secret, and the alternate one if there is one
	refused atomic.Uint64            // incoming connections that were rejected
	serving sync.Once
	served  sync.Map // its keys are the running *serverConn
	warned  throttle

	streamsIn, streamsOut atomic.Int64
	streamedIn            atomic.Int64 // bytes

	mu              sync.Mutex
	closed          bool
	conns           map[net.Conn]identity // all connections, each with the peer that dialed it, if known
	accepted        int                   // incoming connections
	unauthenticated int                   // incoming connections in their handshake
	byHost          map[string]int        // unauthenticated, by host
	peers           map[string]*peer
}

var _ raftgroup.Network = (*Network)(nil)

// New returns a Network. It accepts connections once Listen or Serve is called.
func New(cfg Config) (*Network, error) {
	if cfg.Listener == nil {
		return nil, errors.New("no peer listener given")
	}
	cfg = cfg.withDefaults()
	if err := cfg.check(); err != nil {
		return nil, errors.Join(err, cfg.Listener.Close())
	}
	n := &Network{
		cfg: cfg, mode: cfg.mode(), log: cfg.Logger,
		conns: map[net.Conn]identity{}, byHost: map[string]int{}, peers: map[string]*peer{},
	}
	n.tasks = taskgroup.NewStopper(context.Background())
	n.ctx = n.tasks.Context()
	n.SetSecrets(cfg.Secret, cfg.AlternateSecret)
	return n, nil
}

// SetSecrets replaces the secrets for new connections. It does not change how nodes authenticate, so
// secret must not be empty if Config.Secret is not.
func (n *Network) SetSecrets(secret, alternate []byte) {
	secrets := [][]byte{secret}
	if len(alternate) > 0 {
		secrets = append(secrets, alternate)
	}
	n.secrets.Store(&secrets)
}

// CheckSecret opens and closes a new connection, and reports whether the peer has accepted one of this node's
// secrets. It returns an error if the attempt has failed for another reason.
func (n *Network) CheckSecret(ctx context.Context, addr string) (accepted bool, err error) {
	p, err := n.peer(addr)
	if err != nil {
		return false, err
	}
	s, err := p.open(ctx, purposeCalls, n.cfg.Limits.UnackedTimeout)
	switch {
	case IsWrongSecret(err):
		return false, nil
	case err != nil:
		return false, err
	}
	n.drop(s.raw)
	return true, nil
}

// StreamedBytes returns the size of the data that this node has received in streams.
func (n *Network) StreamedBytes() int64 { return n.streamedIn.Load() }

// LocalAddr returns the address at which peers reach this node.
func (n *Network) LocalAddr() string { return n.cfg.Advertise }

// Serve sets the handler and starts accepting connections. A later call replaces the handler.
func (n *Network) Serve(h raftgroup.NetworkHandler) {
	n.handler.Store(&h)
	n.Listen()
}

// Listen starts accepting connections. Until Serve is called, it refuses each at the end of its handshake, which
// suffices for Config.OnClaim.
func (n *Network) Listen() { n.serving.Do(func() { n.tasks.Go(n.accept) }) }

// Close ends all connections, calls and streams and waits for all goroutines. Handlers and the Read
// methods of stream bodies must return when their context ends, because Close cannot interrupt
// them.
func (n *Network) Close() error {
	err := n.stop()
	n.tasks.Stop()
	return err
}

func (n *Network) stop() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil
	}
	n.closed = true
	err := n.cfg.Listener.Close()
	for c := range n.conns {
		_ = c.Close() // Data in flight is lost either way.
	}
	return err
}

// track registers a connection for Close. If the network is already closed, it closes c and returns
// false.
func (n *Network) track(c net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		_ = c.Close()
		return false
	}
	n.conns[c] = identity{}
	return true
}

// drop closes and unregisters a connection.
func (n *Network) drop(c net.Conn) {
	_ = c.Close() // It may be closed already.
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}

// Reconnect closes all connections, which are reopened on demand. A node calls it when it has
// joined a cluster, because cluster ids are compared only in the handshake and an empty id matches
// any cluster.
func (n *Network) Reconnect() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		_ = c.Close() // Data in flight is lost either way.
	}
}

// MemberCallers returns the advertised addresses of the nodes that belong to a cluster and have a
// connection to this node. For an empty node, they show that a member used to have its address.
func (n *Network) MemberCallers() (addrs []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, dialer := range n.conns {
		if dialer.cluster != "" {
			addrs = append(addrs, dialer.addr)
		}
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// TakeCallers returns the advertised addresses of the connected nodes that have sent a request since its previous call,
// by their IDs.
func (n *Network) TakeCallers() map[string]string {
	callers := map[string]string{}
	for key := range n.served.Range {
		if s := key.(*serverConn); s.called.Swap(false) {
			callers[s.s.ident.node] = s.s.ident.addr
		}
	}
	return callers
}

// Call sends a request and waits for the response.
func (n *Network) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, unreachable(addr, err) // Nothing was sent.
	}
	if addr == n.cfg.Advertise {
		return n.callSelf(ctx, request)
	}
	p, err := n.peer(addr)
	if err != nil {
		return nil, err
	}
	return p.laneFor(request).call(ctx, request)
}

// Stream sends a request and body to another node, over a dedicated connection.
func (n *Network) Stream(ctx context.Context, addr string, request []byte, body io.Reader) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	p, err := n.peer(addr)
	if err != nil {
		return nil, err
	}
	return p.stream(ctx, request, body)
}

// callSelf handles a call to this node's own address.
func (n *Network) callSelf(ctx context.Context, request []byte) ([]byte, error) {
	h := n.handler.Load()
	switch {
	case n.ctx.Err() != nil:
		return nil, ErrClosed
	case h == nil:
		return nil, unreachable(n.cfg.Advertise, errors.New("the node is not serving peers yet"))
	}
	return (*h).HandleCall(ctx, bytes.Clone(request))
}

// peer returns the peer for an address, creating it if necessary.
func (n *Network) peer(addr string) (*peer, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[addr]; p != nil {
		return p, nil
	}
	if n.closed {
		return nil, ErrClosed
	}
	if len(n.peers) >= n.cfg.Limits.PeersMax && !n.forgetPeer() {
		return nil, unreachable(addr, fmt.Errorf("the limit of %d peer addresses is reached", n.cfg.Limits.PeersMax))
	}
	p := newPeer(n, addr)
	n.peers[addr] = p
	return p, nil
}

// forgetPeer evicts an idle peer and reports whether there was one. It requires n.mu.
func (n *Network) forgetPeer() bool {
	for addr, p := range n.peers {
		if p.idle() {
			delete(n.peers, addr)
			return true
		}
	}
	return false
}

// throttle allows one log message per minute and key.
type throttle struct {
	mu   sync.Mutex
	last map[string]time.Time
}

const (
	throttleTime    = time.Minute
	throttleKeysMax = 1024
)

func (t *throttle) allow(key string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if at, ok := t.last[key]; ok && now.Sub(at) < throttleTime {
		return false
	}
	if t.last == nil || len(t.last) >= throttleKeysMax {
		t.last = map[string]time.Time{}
	}
	t.last[key] = now
	return true
}
