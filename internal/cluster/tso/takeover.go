package tso

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/text"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// OnLeader must be called when this node leads the meta group and has applied all earlier entries.
// The takeover runs in the background because it may wait for the leader of the only partition,
// and reads of the meta store, such as the list of unreachable nodes, must not wait for that.
func (s *Service) OnLeader(term uint64) {
	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	s.stopLeading = func() {
		cancel()
		running.Wait()
	}
	running.Go(func() {
		err := s.takeOver(ctx, term)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			s.deps.OnFatal(err)
			return
		}
		running.Go(func() { s.followWallClocks(ctx) })
		running.Go(func() { s.reserveAhead(ctx) })
		s.maintainBound(ctx)
	})
}

// OnFollower must be called when the leadership ends, by the goroutine that called OnLeader.
func (s *Service) OnFollower() {
	s.stopLeading()
	s.oracle.follow()
}

// takeOver starts the oracle as soon as no other node can allocate timestamps, and cluster time can
// continue without a jump. It returns early if ctx ends.
func (s *Service) takeOver(ctx context.Context, term uint64) error {
	for ctx.Err() == nil {
		bound, state, err := s.local.readMeta()
		if err != nil {
			return err
		}
		partitionLeader, ok := s.revokeEverywhere(ctx, state)
		if !ok {
			continue
		}
		witnesses := map[uint32][]string{fsm.Meta: s.metaVoters()}
		if partitionLeader != "" {
			witnesses[state.Ranges[0].ID] = []string{partitionLeader}
		}
		var known evidence
		var asking sync.WaitGroup
		asking.Go(func() { known = s.askWitnesses(ctx, term, witnesses) })
		// On a slow network, a leader that did not trust its own clock would start behind, and step forward later.
		poll := s.pollWallClocks(ctx, state.Members(), pollTimeout)
		asking.Wait()
		if known.origin == 0 && !poll.hasMajority() && len(poll.all) <= len(witnesses[fsm.Meta])/2 {
			clock.Pause(ctx, syncRetry) // Too few clocks have responded to outvote a wrong one.
			continue
		}
		// A stopping node transfers both leaderships at once. The partition's next leader can vouch for the fast path.
		if !known.complete {
			if leader, ok := s.revokeEverywhere(ctx, state); ctx.Err() != nil || ok && leader != partitionLeader {
				continue
			}
		}
		return s.succeed(ctx, term, s.newPredecessor(bound, known), poll)
	}
	return nil
}

// succeed starts the oracle once cluster time has reached the predecessor's high-water mark, unless ctx ends.
func (s *Service) succeed(ctx context.Context, term uint64, past predecessor, poll *clockPoll) error {
	origin := past.continuedAt(poll)
	wait := past.wait(origin + s.deps.Clock.Mono())
	if wait > 0 && !clock.Pause(ctx, wait) {
		return nil
	}
	if wait > lagMax {
		s.deps.Logger.Info().Dur("wait-ms", wait).Msg("waited for the timestamp bound, because the previous leader's last timestamp is not known")
		// More nodes may have started meanwhile.
		if again := s.pollWallClocks(ctx, s.deps.Routes.State().Members(), pollTimeout); len(again.all) > len(poll.all) {
			origin = past.continuedAt(again)
		}
	}
	defer s.deps.Routes.LeaderChanged(fsm.Meta)
	start := leadership{term: term, bound: past.bound, highWater: past.highWater, origin: origin, reach: s.reach()}
	if r := s.local.replica(fsm.Meta); r != nil {
		start.commitTook = r.Group().Status().FirstCommit
	}
	if err := s.oracle.lead(start); err != nil {
		return err
	}
	s.logGap(past.bound, origin+s.deps.Clock.Mono())
	return nil
}

// gapLoggedFrom is the distance from the stored bound at which the start of an oracle is logged.
const gapLoggedFrom = 30 * time.Minute

// logGap warns if the oracle has started far above the bound. It cannot tell a long outage from a wrong clock.
func (s *Service) logGap(bound op.Timestamp, now time.Duration) {
	gap := now - timeOf(bound)
	if bound == 0 || gap < gapLoggedFrom {
		return
	}
	s.deps.Logger.Warn().Dur("step-ms", gap).Msgf("the wall clock (%s) is %s ahead of the last stored timestamp, and cluster time has stepped forward to it; "+
		"if the cluster was not down that long, the clock is wrong and keys expire early: stop the cluster and see docs/operations/clocks.md",
		time.Unix(0, int64(now)).UTC().Format(time.RFC3339), text.Duration(gap))
}

// predecessor is what a new leader knows about the timestamps of the leaders before it.
type predecessor struct {
	// bound is the bound that they left in the log.
	bound op.Timestamp
	// highWater is at or above every timestamp that they returned.
	highWater op.Timestamp
	// excess is the most by which highWater can be ahead of the time that their clock had reached.
	excess time.Duration
	// origin is the origin of their clock, or 0 if no witness knows it.
	origin time.Duration
}

// continuedAt returns the origin at which cluster time continues. That is the previous one, unless a
// majority of the wall clocks disagrees with it.
func (p predecessor) continuedAt(poll *clockPoll) time.Duration {
	if !poll.hasMajority() && p.origin != 0 {
		return p.origin
	}
	return poll.agreed().clamp(p.origin)
}

// wait returns how long a new leader must wait at the time now before it starts above the high-water mark.
// Starting earlier would make cluster time pass faster than real time, and expire keys early.
func (p predecessor) wait(now time.Duration) time.Duration {
	return min(timeOf(p.highWater)-now, p.excess)
}

// newPredecessor derives the predecessor from the bound and the witnesses.
func (s *Service) newPredecessor(bound op.Timestamp, e evidence) predecessor {
	p := predecessor{bound: bound, highWater: bound, excess: s.boundAheadMax(), origin: e.origin}
	if e.complete {
		p.highWater = min(max(e.seen, e.reserved), bound)
		p.excess = min(timeOf(p.highWater)-timeOf(e.seen), p.excess)
	}
	return p
}

// evidence is the sum of the witnesses' records.
type evidence struct {
	seen, reserved op.Timestamp
	// origin is the origin of cluster time at the highest timestamp whose age is known, or 0.
	origin time.Duration
	// complete is set if no timestamp was returned above seen and reserved.
	complete bool
}

// askWitnesses queries the witnesses, which are listed by group, until a majority of those of each
// group has returned a complete record.
func (s *Service) askWitnesses(ctx context.Context, term uint64, witnesses map[uint32][]string) (e evidence) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	type response struct {
		record
		group uint32
	}
	missing, pending := map[uint32]int{}, 0
	for group, nodes := range witnesses {
		missing[group] = len(nodes)/2 + 1
		pending += len(nodes)
	}
	responses := make(chan response, pending)
	for group, nodes := range witnesses {
		for _, node := range nodes {
			s.calls.Go(func() { responses <- response{s.queryWitness(ctx, node, witnessQuery{group, term}), group} })
		}
	}
	var timed op.Timestamp // The highest timestamp whose age is known.
	for ; pending > 0 && len(missing) > 0; pending-- {
		r := <-responses
		e.seen = max(e.seen, r.seen)
		e.reserved = max(e.reserved, r.reserved)
		if r.age != unknownAge && r.seen > timed {
			timed = r.seen
			e.origin = timeOf(r.seen) + r.age - s.deps.Clock.Mono()
		}
		if r.complete {
			missing[r.group]--
		}
		if missing[r.group] <= 0 {
			delete(missing, r.group)
		}
	}
	e.complete = len(missing) == 0
	return e
}

// queryWitness returns the record of a node, or an empty one if the node does not respond.
func (s *Service) queryWitness(ctx context.Context, node string, q witnessQuery) record {
	if node == s.cfg.NodeID {
		r, _ := s.handleQueryWitness(ctx, q)
		return r
	}
	r, err := queryWitnessMethod.Call(ctx, s.deps.Endpoint, node, q)
	if err != nil {
		return record{age: unknownAge}
	}
	return r
}

// metaVoters returns the voters in the meta group's latest configuration.
func (s *Service) metaVoters() (ids []string) {
	r := s.local.replica(fsm.Meta)
	if r == nil {
		return nil
	}
	for _, p := range r.Group().Status().Peers {
		if p.Voter {
			ids = append(ids, p.ID)
		}
	}
	return ids
}
