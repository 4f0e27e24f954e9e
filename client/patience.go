package client

import (
	"context"
	"sync/atomic"
	"time"
)

// A silent connection and a slow cluster look the same to a request. So a request whose reply is overdue asks the
// server on another connection how long replies take now, and leaves its own connection once that time has passed.

const (
	// estimateInterval is the longest time between two questions.
	estimateInterval = 4 * time.Second
	// estimateLead is the time after the last answer for a reply that is already on its way.
	estimateLead = 250 * time.Millisecond

	// repeatLock and repeatRelease are the times after which the first attempt of a request is repeated on a fast cluster.
	repeatLock    = 3 * time.Second
	repeatRelease = time.Second
	// fastCluster is the longest usual time at which a repetition causes no backlog.
	fastCluster = 3 * time.Second

	// slowBytesPerSecond is the speed of the slowest link, for the time that sending a request takes.
	slowBytesPerSecond = 100_000
)

// patience bounds the time for which the connection of a request may be silent.
type patience struct {
	// most applies if the server gives no estimate.
	most time.Duration
	// least applies if it exceeds both the estimate and callTimeout.
	least time.Duration
	// repeat, unless it is 0, replaces least and callTimeout on a fast cluster. Another attempt must follow.
	repeat time.Duration
	// extra is added to every bound, for a slice or a transfer.
	extra time.Duration
}

// limit returns the time for the reply under the server's estimates, which may be nil.
func (pt patience) limit(times *replyTimes) time.Duration {
	switch {
	case times == nil:
		return pt.extra + pt.most
	case pt.repeat > 0 && times.usual <= fastCluster:
		return pt.extra + min(max(pt.repeat, times.usual), pt.most)
	}
	return pt.extra + min(max(pt.least, callTimeout, times.longest), pt.most)
}

// transferTime returns the additional time for the size of a command.
func transferTime(args []string) (d time.Duration) {
	for _, a := range args {
		d += time.Duration(len(a)) * (time.Second / slowBytesPerSecond)
	}
	return d
}

// doPatiently is Do on a connected Client, but fails if the connection is silent for too long.
func (p *Pool) doPatiently(ctx context.Context, c *Client, pt patience, args ...string) (Reply, error) {
	pt.extra += transferTime(args).Truncate(time.Second)
	ctx, stop := p.whileReceiving(ctx, c, pt)
	defer stop()
	return c.Do(ctx, args...)
}

// whileReceiving returns a context that also ends with errSilent when nothing arrives on the connection of c for too long.
// Calls may be nested.
func (p *Pool) whileReceiving(ctx context.Context, c *Client, pt patience) (_ context.Context, stop func()) {
	s := &silence{estimator: p.estimators[c.next], patience: pt, began: time.Now()}
	outer := c.conn.received
	c.conn.received = func() {
		s.interrupt()
		if outer != nil {
			outer()
		}
	}
	ctx, stopWatchdog := watchdog(ctx, s.firstQuestion(), s.awaitLimit)
	return ctx, func() {
		if c.conn != nil {
			c.conn.received = outer
		}
		stopWatchdog()
	}
}

// silence measures how long the connection of a request has received nothing.
type silence struct {
	estimator *estimator
	patience  patience
	began     time.Time
	received  atomic.Int64 // the time.Duration from began to the last arrival
}

func (s *silence) interrupt() { s.received.Store(int64(time.Since(s.began))) }

func (s *silence) length() time.Duration {
	return time.Since(s.began) - time.Duration(s.received.Load())
}

// firstQuestion returns the length at which the request first asks for an estimate.
func (s *silence) firstQuestion() time.Duration {
	return min(s.patience.limit(&replyTimes{})-estimateLead, s.patience.extra+estimateInterval)
}

// awaitLimit returns when the silence has reached its limit, or ctx has ended.
func (s *silence) awaitLimit(ctx context.Context) {
	for ctx.Err() == nil {
		if early := s.firstQuestion() - s.length(); early > 0 { // A part of a reply has arrived.
			sleep(ctx, early)
			continue
		}
		limit := s.currentLimit(ctx)
		left := limit - s.length()
		if left > 2*estimateLead {
			sleep(ctx, min(left-estimateLead, estimateInterval))
			continue
		}
		sleep(ctx, left)
		if s.length() >= limit {
			return
		}
	}
}

// currentLimit asks the server for its estimates, unless they cannot change the limit.
func (s *silence) currentLimit(ctx context.Context) time.Duration {
	least := s.patience.limit(&replyTimes{})
	most := s.patience.limit(nil)
	if least == most {
		return most
	}
	ctx, cancel := context.WithTimeout(ctx, most-s.length())
	defer cancel()
	e := s.estimator.ask()
	select {
	case <-e.done:
	case <-ctx.Done():
		return most
	}
	// Without an answer, the limit is most too: only new connections may be slow, and whileAlive finds a frozen server.
	if repeat := s.patience.repeat; repeat > 0 && e.took > repeat-estimateLead { // A repetition might not connect in time.
		return most
	}
	return min(max(s.patience.limit(e.times), s.length()+estimateLead), most)
}
