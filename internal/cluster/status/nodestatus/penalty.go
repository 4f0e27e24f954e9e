package nodestatus

import (
	"sync"
	"time"
)

// leaderFailure is how a node has failed as a leader. A higher value is worse.
type leaderFailure byte

const (
	noFailure leaderFailure = iota
	deposed                 // The node has lost a leadership that it had not given up.
	stalled                 // The node has made no progress although the other voters could have.
)

// A penalty lasts for penaltyMin. It is twice as long as the previous one, up to penaltyMax, if that has ended less
// than penaltyMemory ago.
const (
	penaltyMin    = returnedFor
	penaltyMax    = 16 * time.Minute
	penaltyMemory = 10 * time.Minute
)

// penalty is the period for which a node ranks lower after a failure as a leader. It is safe for concurrent use.
// Times are on the monotonic clock.
type penalty struct {
	mu            sync.Mutex
	failure       leaderFailure
	length, until time.Duration
}

// impose starts a penalty and returns its length. A running penalty starts again but does not grow, because one
// fault can end many leaderships.
func (p *penalty) impose(now time.Duration, failure leaderFailure) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case now < p.until:
		failure = max(failure, p.failure)
	case p.length > 0 && now < p.until+penaltyMemory:
		p.length = min(2*p.length, penaltyMax)
	default:
		p.length = penaltyMin
	}
	p.failure, p.until = failure, now+p.length
	return p.length
}

// read returns the failure whose penalty is running.
func (p *penalty) read(now time.Duration) leaderFailure {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now >= p.until {
		return noFailure
	}
	return p.failure
}
