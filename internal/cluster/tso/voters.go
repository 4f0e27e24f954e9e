package tso

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A caller that does not form a quorum with the leader normally waits for two round trips: its own,
// and the leader's to a quorum. If the leader is distant, the caller asks the other voters itself,
// at the same time as the leader. That takes one round trip but more messages.
//
// The proof is that of ReadIndex. The leader reports its term and its voters, and a majority of
// those voters knew no newer term at some time after the request began. No later leader can
// therefore have returned a timestamp before then.

const (
	// distantRoundTrip is the round trip to the leader from which the caller asks the voters.
	distantRoundTrip = 2 * time.Millisecond
	// askVotersPause is how long the leader confirms its term after the caller has failed to.
	askVotersPause = 10 * time.Second
	// reserveInterval is the pause between two renewals of the reservation, and reserveMargin is how
	// late a renewal may be.
	reserveInterval = 100 * time.Millisecond
	reserveMargin   = 50 * time.Millisecond
	// reserveIdleMax is how long the leader renews a reservation that no caller uses.
	reserveIdleMax = 10 * time.Minute
)

var (
	// Late copy: see timestampsMethod.
	unconfirmedMethod = rpc.NewMethod[request, unconfirmedResponse](rpc.TimestampsUnconfirmed)
	// confirmTermMethod returns 1 if the node knows no term of the meta group above the requested one.
	// Late copy: it only reads.
	confirmTermMethod = rpc.NewMethod[rpc.Uint, rpc.Uint](rpc.ConfirmMetaTerm)
)

// unconfirmedResponse holds timestamps that are valid only if a majority of the voters confirms term.
type unconfirmedResponse struct {
	grant
	voters []string `codec:"rest"`
}

func (s *Service) handleUnconfirmed(ctx context.Context, req request) (resp unconfirmedResponse, err error) {
	r := s.local.replica(fsm.Meta)
	switch {
	case req.count == 0 || req.count > countMax:
		return resp, rpc.ErrBadRequest
	case r == nil:
		return resp, rpc.Refuse(errNotLeader)
	}
	g, err := s.oracle.nextUnconfirmed(ctx, &req)
	if err != nil {
		return resp, refuseIfDeposed(err)
	}
	if !s.reservation.use(s.deps.Clock.Mono(), g.first+op.Timestamp(req.count)) {
		if err := s.oracle.confirmTerm(ctx, g.term); err != nil {
			return resp, refuseIfDeposed(err)
		}
	}
	// The configuration must be one that this node had as the leader of the term.
	voters := s.metaVoters()
	if term, _, err := r.Group().QuorumWith(""); err != nil || term != g.term {
		return resp, rpc.Refuse(errNotLeader)
	}
	return unconfirmedResponse{g, voters}, nil
}

// reservation is the range of timestamps that a majority has witnessed in advance. The voters that a
// caller asks do not see its timestamps, so the leader confirms any others itself.
type reservation struct {
	end    atomic.Uint64 // A timestamp, or 0 until the current leadership has reserved a range.
	usedAt atomic.Int64  // The monotonic time of the last call of use.
	wanted chan struct{} // It wakes reserveAhead. Its capacity is 1.
}

// use reports whether the timestamps below end are reserved, and keeps the reservations going.
func (r *reservation) use(mono time.Duration, end op.Timestamp) bool {
	r.usedAt.Store(int64(mono))
	if uint64(end) <= r.end.Load() {
		return true
	}
	notify.Send(r.wanted)
	return false
}

// reserveAhead renews the reservation while callers use it, until ctx ends. A new leader waits until
// the reserved range has passed, so the range only just outlasts the next renewal.
func (s *Service) reserveAhead(ctx context.Context) {
	r, mono := &s.reservation, s.deps.Clock.Mono
	defer r.end.Store(0)
	for {
		select {
		case <-r.wanted:
		case <-ctx.Done():
			return
		}
		var roundTrip time.Duration
		for mono()-time.Duration(r.usedAt.Load()) < reserveIdleMax {
			began := mono()
			end := s.oracle.approximate().Add((reserveInterval + reserveMargin + 2*roundTrip).Milliseconds())
			s.witness.observe(0, end)
			if s.confirmLeadership(ctx) == nil {
				r.end.Store(uint64(end))
				roundTrip = min(mono()-began, fetchTimeoutMin)
			}
			if !clock.Pause(ctx, reserveInterval) {
				return
			}
		}
	}
}

func (s *Service) handleConfirmTerm(_ context.Context, term rpc.Uint) (rpc.Uint, error) {
	if s.confirmsTerm(uint64(term)) {
		return 1, nil
	}
	return 0, nil
}

func (s *Service) confirmsTerm(term uint64) bool {
	r := s.local.replica(fsm.Meta)
	return r != nil && r.Group().ConfirmsTerm(term)
}

// voterState is what a caller remembers between requests.
type voterState struct {
	// needed is set if the leader had to contact a quorum for the last request that it confirmed.
	needed      bool
	pausedUntil time.Time
	// term and voters are from the leader's last unconfirmed response.
	term   uint64
	voters []string
	// failures selects the voters to ask, so that a dead or distant one is replaced.
	failures int
}

// voterMemory holds the voterState that overlapping requests share.
type voterMemory struct {
	mu    sync.Mutex
	state voterState
}

func (m *voterMemory) load() voterState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

func (m *voterMemory) update(change func(*voterState)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.state)
}

// fetchAskingVoters requests timestamps from a distant leader in one round trip. If it returns
// false, the caller must make an ordinary request.
func (s *Service) fetchAskingVoters(ctx context.Context, leader string, req request) (g grant, ok bool) {
	v, roundTrip := s.voters.load(), s.deps.Endpoint.RoundTrip(leader)
	if !v.needed || roundTrip < distantRoundTrip || time.Now().Before(v.pausedUntil) {
		return grant{}, false
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	// Give up on voters that are much slower than an ordinary request.
	ctx, cancel := context.WithTimeout(ctx, min(4*roundTrip+20*time.Millisecond, fetchTimeoutMax))
	defer cancel()
	term, asked := v.term, v.choose(leader, s.cfg.NodeID)
	confirmed := make([]string, len(asked))
	for i, node := range asked {
		calls.Go(func() {
			if yes, err := confirmTermMethod.Call(ctx, s.deps.Endpoint, node, rpc.Uint(term)); err == nil && yes == 1 {
				confirmed[i] = node
			}
		})
	}
	resp, err := unconfirmedMethod.Call(ctx, s.deps.Endpoint, leader, req)
	if err == nil && (resp.term != term || !slices.Equal(resp.voters, v.voters)) {
		s.voters.update(func(next *voterState) { next.term, next.voters = resp.term, resp.voters })
		return grant{}, false
	}
	if err == nil {
		calls.Wait()
		confirmed = append(confirmed, leader)
		if s.confirmsTerm(term) {
			confirmed = append(confirmed, s.cfg.NodeID)
		}
		if isMajority(confirmed, resp.voters) {
			return resp.grant, true
		}
	}
	// Requests that have asked the same voters count as one failure.
	s.voters.update(func(next *voterState) { next.failures, next.pausedUntil = v.failures+1, time.Now().Add(askVotersPause) })
	return grant{}, false
}

// choose returns the voters that form a majority together with the leader and this node.
func (v *voterState) choose(leader, self string) (asked []string) {
	others := slices.DeleteFunc(slices.Clone(v.voters), func(id string) bool { return id == leader || id == self })
	need := len(v.voters)/2 + 1 - (len(v.voters) - len(others))
	for i := range min(need, len(others)) {
		asked = append(asked, others[(v.failures+i)%len(others)])
	}
	return asked
}

func isMajority(nodes, voters []string) bool {
	n := 0
	for _, id := range voters {
		if slices.Contains(nodes, id) {
			n++
		}
	}
	return n > len(voters)/2
}
