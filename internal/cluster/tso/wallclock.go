package tso

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// Cluster time follows the wall clocks of a majority of the members. The leader polls them, and moves
// its time forward only to what a majority has reached, and back only to what a majority has not
// passed. Each majority includes a right clock, so a minority of wrong ones has no effect.

const (
	// pollTimeout limits a poll of the other nodes.
	pollTimeout = time.Second
	// minorityWaitMax is how long a poll of the wall clocks continues after a majority has responded without
	// agreeing. It is short because requests for timestamps may be waiting.
	minorityWaitMax = 100 * time.Millisecond
	// agreementMax is the difference up to which two clocks agree.
	agreementMax = 50 * time.Millisecond
	// The leader polls the wall clocks every pollInterval while its own agrees with cluster time, and
	// otherwise every pollIntervalAdrift.
	pollInterval       = 5 * time.Second
	pollIntervalAdrift = time.Second
)

// wallClockMethod returns a node's wall clock in Unix milliseconds.
// Late copy: the witness keeps the highest timestamp. A late one makes it underestimate cluster time, which is
// safe, and never makes it complete.
var wallClockMethod = rpc.NewMethod[wallClockRequest, rpc.Uint](rpc.WallClock)

type wallClockRequest struct {
	// now is the caller's current timestamp, or 0 before its oracle has started.
	now op.Timestamp `codec:"omitempty"`
}

func (s *Service) handleWallClock(_ context.Context, req wallClockRequest) (rpc.Uint, error) {
	s.witness.observe(req.now, 0)
	return rpc.Uint(s.deps.Clock.Wall().UnixMilli()), nil
}

// wallOrigin returns the range in which the origin of this node's wall clock lies.
func wallOrigin(c clock.Clock) originRange {
	before := c.Mono()
	wall := time.Duration(c.Wall().UnixNano())
	return originRange{low: wall - c.Mono(), high: wall - before}
}

// clockPoll holds the origins of the wall clocks that a poll has read.
type clockPoll struct {
	members int
	own     originRange
	all     []originRange // It includes own.
	// trust is the most by which add corrects a reading towards the own clock.
	trust time.Duration
}

// add adds the clock of another node. The network delay leaves its origin uncertain. If it may equal
// the own one, add assumes that it does, so that synchronized clocks give an exact result.
func (p *clockPoll) add(r originRange) {
	if r.low <= p.own.high && p.own.low <= r.high {
		r.low = max(r.low, min(p.own.low, r.low+p.trust))
		r.high = min(r.high, max(p.own.high, r.high-p.trust))
	}
	p.all = append(p.all, r)
}

func (p *clockPoll) hasMajority() bool { return len(p.all) > p.members/2 }

// agreed returns the range from the latest origin that a majority has reached to the earliest that a
// majority has not passed. If no majority has responded, all the clocks in the poll take its place.
func (p *clockPoll) agreed() originRange {
	var lows, highs []time.Duration
	for _, r := range p.all {
		lows = append(lows, r.low)
		highs = append(highs, r.high)
	}
	slices.Sort(lows)
	slices.Sort(highs)
	majority := min(p.members/2+1, len(p.all))
	return originRange{low: lows[len(lows)-majority], high: highs[majority-1]}
}

// pollWallClocks reads the wall clocks of the members. It returns as soon as a majority agrees. The
// remaining calls continue, because they also tell the members the cluster time.
func (s *Service) pollWallClocks(ctx context.Context, members []string, trust time.Duration) *clockPoll {
	others := slices.DeleteFunc(slices.Clone(members), func(id string) bool { return id == s.cfg.NodeID })
	own := wallOrigin(s.deps.Clock)
	poll := &clockPoll{members: len(others) + 1, own: own, all: []originRange{own}, trust: trust}
	defer s.lastPoll.store(s.deps.Clock, poll)
	responses := make(chan *originRange, len(others))
	for _, node := range others {
		s.calls.Go(func() { responses <- s.readWallClock(ctx, node) })
	}
	var minorityWait <-chan time.Time
	for range others {
		select {
		case r := <-responses:
			if r != nil {
				poll.add(*r)
			}
		case <-minorityWait:
			return poll
		}
		if !poll.hasMajority() {
			continue
		}
		if r := poll.agreed(); r.high-r.low <= agreementMax {
			break
		}
		if minorityWait == nil {
			minorityWait = time.After(minorityWaitMax)
		}
	}
	return poll
}

// readWallClock returns the range in which the origin of a node's wall clock lies, or nil if the node
// does not respond.
func (s *Service) readWallClock(ctx context.Context, node string) *originRange {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	sent := s.deps.Clock.Mono()
	milli, err := wallClockMethod.Call(ctx, s.deps.Endpoint, node, wallClockRequest{now: s.oracle.approximate()})
	if err != nil {
		return nil
	}
	wall := time.Duration(milli) * time.Millisecond
	return &originRange{low: wall - s.deps.Clock.Mono(), high: wall + time.Millisecond - sent}
}

// followWallClocks steers cluster time until ctx ends.
func (s *Service) followWallClocks(ctx context.Context) {
	tick := time.NewTicker(pollIntervalAdrift)
	defer tick.Stop()
	for {
		polled := s.deps.Clock.Mono()
		// With more trust, one slow poll among many would let a slightly wrong own clock move cluster time.
		if stepped := s.steer(s.pollWallClocks(ctx, s.deps.Routes.State().Members(), agreementMax)); stepped {
			s.pollWallClocks(ctx, s.deps.Routes.State().Members(), agreementMax) // This tells the members the new time.
		}
		// If the own clock is outvoted, the oracle ignores its steps until a poll finds it right again.
		wasAdrift := s.adrift()
		for due := false; !due; {
			select {
			case <-s.oracle.pollWanted:
				due = true
			case <-tick.C:
				due = wasAdrift || s.adrift() || s.deps.Clock.Mono()-polled >= pollInterval
			case <-ctx.Done():
				return
			}
		}
	}
}

// adrift reports whether the leader's wall clock disagrees with cluster time.
func (s *Service) adrift() bool {
	offset, _ := s.Offset()
	return offset.Abs() > agreementMax
}

// steer adjusts cluster time to the result of a poll, and reports whether it has stepped.
func (s *Service) steer(poll *clockPoll) (stepped bool) {
	step, err := s.oracle.steer(poll)
	if err != nil {
		s.jumpErrors.Do(func() { s.deps.Logger.Error().Err(err).Msg("cluster time does not follow the wall clocks") })
	}
	if step > 0 {
		s.deps.Logger.Warn().Dur("step-ms", step).Msg("the wall clocks of a majority have moved forward; cluster time follows them")
	}
	return step > 0
}
