package client

import (
	"context"
	"sync/atomic"
	"time"
)

// startShareTime is for how long further watches may join a watchStart. An older one may be waiting for a failed server.
const startShareTime = 100 * time.Millisecond

// watchStart is a request for the present. The watches that begin together with the same deadline share it until it is sent.
type watchStart struct {
	began, deadline time.Time
	cancel          context.CancelFunc
	watches         int // those that wait for it; guarded by Pool.mu
	sent            atomic.Bool

	done     chan struct{} // closed when the fields below are set
	position int64
	err      error
}

// startWatch moves a cursor to the present. It avoids the connection of the watches, where it could wait for a large
// page or a silent server, and miss the writes of that time. If the server refuses the query of the first watch, the
// others stay at position 0, and their first request for a page finds the present.
func (p *Pool) startWatch(ctx context.Context, cursor *feedCursor) error {
	start, first := p.joinStart(ctx, cursor)
	defer p.leaveStart(start)
	select {
	case <-start.done:
	case <-ctx.Done():
		if ctx.Err() == context.Canceled {
			return interrupted(ctx, context.Cause(ctx))
		}
		<-start.done // It has the same deadline, and its error names the cause.
	}
	if start.err == nil {
		cursor.advance(start.position)
	}
	if !first && refused(start.err) {
		return nil
	}
	return start.err
}

// joinStart returns the request for a new watch, and whether it has that watch's query. The caller must call leaveStart.
func (p *Pool) joinStart(ctx context.Context, cursor *feedCursor) (start *watchStart, first bool) {
	deadline, bounded := ctx.Deadline()
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.lastStart; s != nil && s.joinable() && s.deadline.Equal(deadline) {
		s.watches++
		return s, false
	}
	start = &watchStart{began: time.Now(), deadline: deadline, watches: 1, done: make(chan struct{})}
	if bounded {
		ctx, start.cancel = context.WithDeadline(context.WithoutCancel(ctx), deadline)
	} else {
		ctx, start.cancel = context.WithCancel(context.WithoutCancel(ctx))
	}
	p.lastStart = start
	go p.sendStart(ctx, start, cursor.command("KCHANGES")) // The user may lack the permission for TIMESTAMP.
	return start, true
}

func (s *watchStart) joinable() bool {
	return s.watches > 0 && !s.sent.Load() && time.Since(s.began) < startShareTime
}

func (p *Pool) leaveStart(start *watchStart) {
	p.mu.Lock()
	defer p.mu.Unlock()
	start.watches--
	if start.watches == 0 {
		start.cancel()
	}
}

func (p *Pool) sendStart(ctx context.Context, start *watchStart, command []string) {
	defer close(start.done)
	start.err = p.retry(ctx, "", true, func(ctx context.Context, c *Client) error {
		start.sent.Store(true)
		r, err := p.doBounded(ctx, c, true, command...)
		if err == nil {
			err = r.checkPage("KCHANGES")
		}
		if err == nil {
			start.position = r.Parts[0].Int
		}
		return err
	})
}
