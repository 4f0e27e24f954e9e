package sentinel

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
)

// A master that still serves names its successor itself, because only it can pause its clients' writes meanwhile.

const (
	// switchTime is how long the clients have to learn of a switch, before the former master resumes their writes or stops.
	// A stopping master must not serve for much longer, or writes would be applied twice: Redisson, which polls once a second,
	// drops its running commands when it switches and sends them again.
	switchTime = 250 * time.Millisecond
	// handOverMax limits a handover without a pause.
	handOverMax = 2 * time.Second
	// pausedHandOverMax also allows for the running writes.
	pausedHandOverMax = 6 * time.Second
)

// HandOver makes this node unfit. If it is the master, it names another node and gives the clients time to switch.
func (s *Service) HandOver(ctx context.Context) {
	s.handingOver <- struct{}{}
	defer func() { <-s.handingOver }()
	defer s.stopping.Store(true)
	s.handOver(ctx, unfit, &s.stopping)
}

// owesHandOver reports whether this node is the master, has become a last resort, and has not yet tried to name a successor.
func (s *Service) owesHandOver() bool {
	return s.IsMaster() && !s.yielded.Load() && s.fitness() == lastResort
}

// reportedFitness keeps the meta leader from replacing a master before that has paused its writes.
func (s *Service) reportedFitness() fitness {
	f := s.fitness()
	if f == lastResort && s.owesHandOver() {
		return fit
	}
	return f
}

// yieldIfDue begins the handover of a master that has become a last resort. It runs in group, because Run must announce
// the switch meanwhile.
func (s *Service) yieldIfDue(ctx context.Context, group *sync.WaitGroup) {
	if s.fitness() == fit {
		s.yielded.Store(false)
	}
	if !s.owesHandOver() {
		return
	}
	select {
	case s.handingOver <- struct{}{}:
		group.Go(func() {
			defer func() { <-s.handingOver }()
			s.handOver(ctx, lastResort, &s.yielded)
		})
	default:
	}
}

// handOver names a successor that is fitter than own, if this node is the master. It then sets replaceable, so that the
// meta leader replaces this node if the write has failed.
func (s *Service) handOver(parent context.Context, own fitness, replaceable *atomic.Bool) {
	ctx, cancel := context.WithTimeout(parent, handOverMax)
	defer cancel()
	r, _, err := s.local()
	if err != nil || r.Master != s.deps.NodeID {
		return
	}
	successor := s.fitterNode(ctx, r, own)
	if successor == "" {
		return
	}
	switchMaster := func(ctx context.Context) {
		defer replaceable.Store(true)
		if r, version, err := s.local(); err == nil && r.Master == s.deps.NodeID {
			r.Master = successor
			_ = s.write(ctx, r, version)
		}
	}
	if s.deps.PauseWrites == nil || !s.mayHaveSubscribers(ctx, r) {
		switchMaster(ctx)
		clock.Pause(ctx, switchTime)
		return
	}
	limit := pausedHandOverMax
	if end, stopping := parent.Deadline(); stopping {
		limit = min(limit, time.Until(end)*2/3) // The rest is for the commands that run when the node closes.
	}
	paused, cancel := context.WithTimeout(parent, limit)
	defer cancel()
	s.deps.PauseWrites(paused, switchMaster, switchTime)
}
