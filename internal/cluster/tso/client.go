package tso

import (
	"context"
	"errors"
	"sync"
	"time"

	"kahuna/internal/base/async/workerpool"
	"kahuna/internal/guard"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

const (
	// A request to the leader may take twice as long as the previous one, within these bounds. The
	// caller then retries, perhaps elsewhere.
	fetchTimeoutMin = 300 * time.Millisecond
	fetchTimeoutMax = 2 * time.Second
	// countMax is the most timestamps that one RPC may request.
	countMax = 1 << 24
	// RPCs to a distant leader are a round trip divided by fetchesPerRoundTrip apart. fetchesMax
	// limits them while the leader does not respond.
	fetchesPerRoundTrip = 4
	fetchesMax          = 2 * fetchesPerRoundTrip
)

// client batches the timestamp requests of a node that is not the TSO leader. One RPC to a near
// leader is in flight at a time, and callers that arrive meanwhile share the next. RPCs to a distant
// one overlap. A caller never joins an RPC that was already sent, so its timestamp is greater than that
// of any write acknowledged before it asked.
type client struct {
	fetch func(request) (grant, error)
	// spacing returns the time between two RPCs, or 0 if they must not overlap.
	spacing func() time.Duration
	// slots has an element for each RPC in flight. Its capacity is fetchesMax.
	slots chan struct{}

	mu      sync.Mutex
	pending *batch // The batch to send next, or nil.
	busy    bool   // Whether run is running.
	running *workerpool.Pool[func()]
}

// batch is the requests that share one RPC.
type batch struct {
	request
	first   op.Timestamp
	answers guard.Answers
	err     error
	done    chan struct{}
}

func (c *client) next(ctx context.Context, n int, notice *guard.Notice) (op.Timestamp, guard.Answers, error) {
	b, offset := c.join(n, notice)
	select {
	case <-b.done:
		return b.first + op.Timestamp(offset), b.answers, b.err
	case <-ctx.Done():
		return 0, nil, ctx.Err()
	}
}

func (c *client) join(n int, notice *guard.Notice) (b *batch, offset int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending == nil {
		c.pending = &batch{done: make(chan struct{})}
	}
	b, offset = c.pending, int(c.pending.count)
	b.count += uint64(n)
	b.notice.Append(notice, offset)
	if !c.busy {
		c.busy = true
		c.running.Go(c.run)
	}
	return b, offset
}

// run sends batches until none is pending.
func (c *client) run() {
	for {
		c.slots <- struct{}{}
		c.mu.Lock()
		b := c.pending
		c.pending = nil
		c.busy = b != nil
		c.mu.Unlock()
		if b == nil {
			<-c.slots
			return
		}
		spacing := c.spacing()
		if spacing == 0 {
			c.send(b)
			continue
		}
		c.running.Go(func() { c.send(b) })
		select {
		case <-b.done:
		case <-time.After(spacing):
		}
	}
}

func (c *client) send(b *batch) {
	g, err := c.fetch(b.request)
	b.first, b.answers, b.err = g.first, b.notice.Answers(g.latest), err
	close(b.done)
	<-c.slots
}

// fetchSpacing is client.spacing.
func (s *Service) fetchSpacing() time.Duration {
	roundTrip := s.deps.Endpoint.RoundTrip(s.deps.Routes.KnownLeader(fsm.Meta))
	if roundTrip < distantRoundTrip {
		return 0
	}
	return roundTrip / fetchesPerRoundTrip
}

// The term of the response is 0 if a quorum has confirmed the leader. Otherwise the timestamps are valid only if the
// caller knows no newer term of the meta group.
// Late copy: it allocates timestamps that no node uses, and its announcements only refuse guards.
var timestampsMethod = rpc.NewMethod[timestampsRequest, grant](rpc.Timestamps)

type timestampsRequest struct {
	request
	// voter is the caller's node ID if it offers to confirm the leader's term itself.
	voter rpc.Raw
}

// fetchFromLeader requests timestamps. It gives up when the leader changes, because the old one
// may never respond.
func (s *Service) fetchFromLeader(req request) (grant, error) {
	ctx := s.deps.Routes.UntilLeaderChange(fsm.Meta)
	node := s.deps.Routes.RemoteLeader(fsm.Meta)
	if node == "" {
		return grant{}, errNotLeader
	}
	if g, ok := s.fetchAskingVoters(ctx, node, req); ok {
		return g, nil
	}
	ctx, cancel := context.WithTimeout(ctx, min(max(2*time.Duration(s.lastFetch.Load()), fetchTimeoutMin), fetchTimeoutMax))
	defer cancel()
	began := time.Now()
	defer func() { s.lastFetch.Store(int64(time.Since(began))) }()
	return s.fetch(ctx, node, req)
}

// fetch requests timestamps from a node. It first offers to confirm the leader's term itself. If
// it cannot confirm the term, it repeats the request without the offer, and the leader then contacts
// a quorum.
func (s *Service) fetch(ctx context.Context, node string, req request) (grant, error) {
	resp, err := s.fetchOnce(ctx, node, timestampsRequest{req, rpc.Raw(s.cfg.NodeID)})
	if errors.Is(err, errStaleTerm) {
		resp, err = s.fetchOnce(ctx, node, timestampsRequest{request: req})
	}
	if err == nil {
		s.voters.update(func(v *voterState) { v.needed = resp.term == 0 })
	}
	return resp, err
}

var errStaleTerm = errors.New("cannot confirm the term of the TSO leader")

func (s *Service) fetchOnce(ctx context.Context, node string, req timestampsRequest) (grant, error) {
	resp, err := timestampsMethod.Call(ctx, s.deps.Endpoint, node, req)
	if err != nil {
		s.deps.Routes.ForgetHint(fsm.Meta, node)
		return resp, err
	}
	s.witness.observe(resp.first+op.Timestamp(req.count)-1, 0) // This must precede the confirmation.
	if resp.term != 0 && !s.confirmsTerm(resp.term) {
		return grant{}, errStaleTerm
	}
	return resp, nil
}

func (s *Service) handleTimestamps(ctx context.Context, req timestampsRequest) (resp grant, err error) {
	if req.count == 0 || req.count > countMax {
		return resp, rpc.ErrBadRequest
	}
	s.deps.Routes.AwaitElection(ctx, fsm.Meta, s.oracle.leads)
	g, err := s.oracle.nextUnconfirmed(ctx, &req.request)
	if err != nil {
		return resp, refuseIfDeposed(err)
	}
	if s.termWithVoter(string(req.voter)) == g.term {
		return g, nil
	}
	return grant{first: g.first, latest: g.latest}, refuseIfDeposed(s.oracle.confirmTerm(ctx, g.term))
}

// refuseIfDeposed marks errNotLeader as a refusal, and returns any other error unchanged.
func refuseIfDeposed(err error) error {
	if errors.Is(err, errNotLeader) {
		return rpc.Refuse(err)
	}
	return err
}

// termWithVoter returns the term in which this node leads the meta group, if this node and voter
// form a quorum. Otherwise it returns 0.
func (s *Service) termWithVoter(voter string) uint64 {
	r := s.local.replica(fsm.Meta)
	if voter == "" || r == nil {
		return 0
	}
	term, quorum, err := r.Group().QuorumWith(voter)
	if err != nil || !quorum {
		return 0
	}
	return term
}
