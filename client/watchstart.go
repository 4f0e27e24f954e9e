package client

import (
	"context"
	"errors"
	"time"
)

// startShareTime is for how long further watches may join a watchStart. An older one may be waiting for a failed server.
const startShareTime = 100 * time.Millisecond

// watchStart is a request for the present. The watches that begin together with the same deadline share it until it is sent.
type watchStart struct {
	began, deadline time.Time

	done     chan struct{} // closed when the fields below are set
	position int64
	err      error
}

// startWatch moves a cursor to the present. It avoids the connection of the watches, where it could wait for a large
// page or a silent server, and miss the writes of that time. If the watch that sends the request is cancelled or
// refused, the others stay at position 0, and their first request for a page finds the present.
func (p *Pool) startWatch(ctx context.Context, cursor *feedCursor) error {
	start, sends := p.joinStart(ctx)
	if sends {
		start.err = p.sendStart(ctx, start, cursor)
		close(start.done)
	}
	select {
	case <-start.done:
	case <-ctx.Done():
		if !sends && ctx.Err() == context.Canceled {
			return interrupted(ctx, context.Cause(ctx))
		}
		<-start.done // It has the same deadline, and its error names the cause.
	}
	if start.err == nil {
		cursor.advance(start.position)
	}
	onlySenderFailed := refused(start.err) || errors.Is(start.err, context.Canceled)
	if !sends && onlySenderFailed {
		return nil
	}
	return start.err
}

// joinStart returns the request for a new watch, and whether the caller must send it.
func (p *Pool) joinStart(ctx context.Context) (start *watchStart, sends bool) {
	deadline, _ := ctx.Deadline()
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.unsentStart; s != nil && s.deadline.Equal(deadline) && time.Since(s.began) < startShareTime {
		return s, false
	}
	p.unsentStart = &watchStart{began: time.Now(), deadline: deadline, done: make(chan struct{})}
	return p.unsentStart, true
}

// sendStart uses KCHANGES, because the user may lack the permission for TIMESTAMP.
func (p *Pool) sendStart(ctx context.Context, start *watchStart, cursor *feedCursor) error {
	stopSharing := func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.unsentStart == start {
			p.unsentStart = nil
		}
	}
	defer stopSharing()
	return p.retry(ctx, "", true, func(ctx context.Context, c *Client) error {
		stopSharing()
		r, err := p.doBounded(ctx, c, true, cursor.command("KCHANGES")...)
		if err == nil {
			err = r.checkPage("KCHANGES")
		}
		if err == nil {
			start.position = r.Parts[0].Int
		}
		return err
	})
}
