package tso

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/text"
)

// Cluster time cannot step back, so it stays ahead after the wall clocks were set back. It then reaches
// an absolute time before the clients' clocks do. Each node must know that, so that its commands can
// refuse such a time. The node's own offset does not tell, because its own clock may be the wrong one.
// A node whose clock disagrees with cluster time therefore polls the other wall clocks.

const (
	// offsetAgeMax is for how long a node relies on the last cluster time or poll that it has received.
	offsetAgeMax = 3 * pollInterval
	// offsetTolerance is the offset up to which a wall clock agrees with cluster time. It leaves room for
	// the network delay in a follower's measurement.
	offsetTolerance = 500 * time.Millisecond
	// offsetLoggedFrom is the offset from which a node logs a warning, once in offsetLogInterval.
	offsetLoggedFrom  = 5 * time.Second
	offsetLogInterval = 10 * time.Minute
)

// Offset returns how far cluster time is ahead of this node's wall clock. On a follower, the result is
// too low by the network delay from the leader. ok is false if this node has not heard from the leader
// recently.
func (s *Service) Offset() (offset time.Duration, ok bool) {
	r := s.record()
	if r.age == unknownAge || r.age > offsetAgeMax {
		return 0, false
	}
	now := timeOf(r.seen) + r.age
	return time.Duration(now.Milliseconds()-s.deps.Clock.Wall().UnixMilli()) * time.Millisecond, true
}

// Ahead returns how far cluster time is ahead of the wall clocks of a majority, and the time that those
// clocks show. ahead is 0 while they agree with cluster time. Until a poll has shown otherwise, this
// node's clock stands for the majority. Ahead makes no RPC.
func (s *Service) Ahead() (ahead time.Duration, wall time.Time) {
	offset, ok := s.Offset()
	if !ok {
		offset = s.storedOffset()
	}
	wall = s.deps.Clock.Wall()
	if offset.Abs() <= offsetTolerance {
		return 0, wall
	}
	correction, _ := s.lastPoll.correction(s.deps.Clock)
	ahead, wall = offset-correction, wall.Add(correction)
	if ahead <= offsetTolerance {
		return 0, wall
	}
	return ahead, wall
}

// storedOffset returns a lower limit of the offset, from the bound in the local meta replica. A node
// accepts commands before it has heard from the leader, and they run once it has. Just after slow syncs
// the result can be a few seconds too high, so that a command refuses a valid time.
func (s *Service) storedOffset() time.Duration {
	bound, _, err := s.local.readMeta()
	if err != nil {
		return 0
	}
	return timeOf(bound) - max(s.cfg.BoundAhead, DefaultBoundAhead) - time.Duration(s.deps.Clock.Wall().UnixNano())
}

// pollMemory holds the result of this node's last poll that reached a majority.
type pollMemory struct {
	mu       sync.Mutex
	known    bool
	at       time.Duration // The monotonic time of the poll.
	own      time.Duration // The origin of this node's wall clock.
	majority time.Duration // The earliest origin that a majority has not passed.
}

func (m *pollMemory) store(c clock.Clock, poll *clockPoll) {
	if !poll.hasMajority() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known, m.at, m.own, m.majority = true, c.Mono(), poll.own.high, poll.agreed().high
}

// correction returns how far the wall clocks of a majority are ahead of this node's, or 0 if that is
// not known. current is false if it is time for another poll.
func (m *pollMemory) correction(c clock.Clock) (correction time.Duration, current bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	own, age := wallOrigin(c).high, c.Mono()-m.at
	switch {
	case !m.known || age > offsetAgeMax:
		return 0, false
	case own < m.own-offsetTolerance: // The other clocks may have been set back too.
		return min(m.majority-own, 0), false
	}
	return m.majority - own, age < pollInterval
}

// watchOffset polls the wall clocks and logs a warning while this node's clock disagrees with cluster
// time. It returns when ctx ends.
func (s *Service) watchOffset(ctx context.Context) {
	aheadWarnings, ownWarnings := rate.Sometimes{Interval: offsetLogInterval}, rate.Sometimes{Interval: offsetLogInterval}
	for clock.Pause(ctx, pollIntervalAdrift) {
		offset, _ := s.Offset()
		if offset.Abs() <= offsetTolerance {
			continue
		}
		if _, current := s.lastPoll.correction(s.deps.Clock); !current {
			s.pollWallClocks(ctx, s.deps.Routes.State().Members(), agreementMax)
		}
		switch ahead, _ := s.Ahead(); {
		case ahead >= offsetLoggedFrom:
			aheadWarnings.Do(func() {
				s.deps.Logger.Warn().Dur("offset-ms", ahead).Msgf("cluster time is %s ahead of the wall clocks; for the next %s, TTLs last up to "+
					"twice as long and absolute times are refused; see docs/operations/clocks.md", text.Duration(ahead), text.Duration(2*ahead))
			})
		case offset.Abs() >= offsetLoggedFrom:
			ownWarnings.Do(func() {
				s.deps.Logger.Warn().Dur("offset-ms", offset).Msg("this node's wall clock differs from cluster time; check its time synchronization")
			})
		}
	}
}
