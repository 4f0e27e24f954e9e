package node

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// timeClient takes timestamps from the node that leads the meta group. Each request is sent after all who share it have asked, so
// that what was acknowledged anywhere before somebody asked has a smaller timestamp. One is under way at a time; who asks
// meanwhile shares the next.
type timeClient struct {
	local  func() bool // whether this node leads the clock
	oracle *oracle
	leader func() string
	ask    func(ctx context.Context, node string, n int) (op.Timestamp, error)

	mu      sync.Mutex
	next    *stamps // that is yet to be sent; nil: nobody waits
	busy    bool    // one is under way
	running sync.WaitGroup
}

// stamps is one request.
type stamps struct {
	n     int
	first op.Timestamp
	err   error
	done  chan struct{}
}

// Next takes n timestamps in a row and returns the first. It gives up with ctx.
func (c *timeClient) Next(ctx context.Context, n int) (op.Timestamp, error) {
	if c.local() {
		return c.oracle.Next(ctx, n)
	}
	s, offset := c.join(n)
	select {
	case <-s.done:
		return s.first + op.Timestamp(offset), s.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (c *timeClient) join(n int) (s *stamps, offset int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.next == nil {
		c.next = &stamps{done: make(chan struct{})}
	}
	s, offset = c.next, c.next.n
	s.n += n
	if !c.busy {
		c.busy = true
		c.running.Go(c.run)
	}
	return s, offset
}

// run sends requests as long as somebody waits.
func (c *timeClient) run() {
	for {
		c.mu.Lock()
		s := c.next
		c.next = nil
		c.busy = s != nil
		c.mu.Unlock()
		if s == nil {
			return
		}
		s.first, s.err = c.fetch(s.n)
		close(s.done)
	}
}

// clockTimeout is how long a node waits for timestamps before it asks again, perhaps another node.
const clockTimeout = 300 * time.Millisecond

func (c *timeClient) fetch(n int) (op.Timestamp, error) {
	node := c.leader()
	if node == "" {
		return 0, errNoOracle
	}
	ctx, cancel := context.WithTimeout(context.Background(), clockTimeout)
	defer cancel()
	return c.ask(ctx, node, n)
}

func (c *timeClient) close() { c.running.Wait() }

// askClock takes timestamps from another node. This node's word is asked for with them, where it makes a quorum; when it can't give it, or
// the other node does not know of such, that one is asked to confirm its leadership with others.
func (n *Node) askClock(ctx context.Context, node string, count int) (op.Timestamp, error) {
	body := binary.AppendUvarint(nil, uint64(count))
	first, term, err := n.askClockOnce(ctx, node, append(body, n.identity.Node()...))
	var said *rpc.RemoteError
	if errors.As(err, &said) || err == nil && term != 0 && !n.confirmsMeta(term) {
		first, term, err = n.askClockOnce(ctx, node, body)
	}
	if err == nil && term != 0 && !n.confirmsMeta(term) {
		err = rpc.ErrBadResponse
	}
	return first, err
}

// askClockOnce returns the first timestamp, and the term in which they are valid if this node knows no newer one; 0: they are valid.
func (n *Node) askClockOnce(ctx context.Context, node string, body []byte) (first op.Timestamp, term uint64, err error) {
	answer, err := n.hub.Call(ctx, node, rpc.Timestamps, body)
	if err != nil {
		n.router.SetHint(fsm.Meta, "")
		return 0, 0, err
	}
	at, rest, err := takeUint(answer)
	if err == nil && len(rest) > 0 {
		term, rest, err = takeUint(rest)
	}
	if err != nil || len(rest) > 0 {
		return 0, 0, rpc.ErrBadResponse
	}
	return op.Timestamp(at), term, nil
}

// confirmsMeta is this node's word, as a voter, that the meta group has no newer term.
func (n *Node) confirmsMeta(term uint64) bool {
	r := n.Replica(fsm.Meta)
	return r != nil && r.Group().Confirms(term)
}

// handleClock gives timestamps to another node: to a voter with the term that it is to confirm, and to others when others have confirmed it.
func (n *Node) handleClock(ctx context.Context, body []byte) ([]byte, error) {
	count, voter, err := takeUint(body)
	if err != nil || count == 0 || count > 1<<24 {
		return nil, rpc.ErrBadRequest
	}
	take, answer := n.oracle.Next, []byte(nil)
	if term := n.leadsMetaWith(string(voter)); term != 0 {
		take, answer = n.oracle.unconfirmed, binary.AppendUvarint(nil, term)
	}
	first, err := take(ctx, int(count))
	if errors.Is(err, errNoOracle) {
		return nil, rpc.Refuse(err)
	}
	if err != nil {
		return nil, err
	}
	return append(binary.AppendUvarint(nil, uint64(first)), answer...), nil
}

// leadsMetaWith is the term in which this node leads the meta group if a voter confirms it; 0: his word is not enough.
func (n *Node) leadsMetaWith(voter string) uint64 {
	r := n.Replica(fsm.Meta)
	if voter == "" || r == nil {
		return 0
	}
	term, quorum, err := r.Group().LeadsWith(voter)
	if err != nil || !quorum {
		return 0
	}
	return term
}
