package client

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// startShareTime is for how long further watches may join a watchStart. An older one may be waiting for a failed server.
const startShareTime = 100 * time.Millisecond

// watchStarter finds the first position of the watches that have none.
type watchStarter struct {
	pool *Pool

	mu   sync.Mutex
	last *watchStart // nil before the first
}

// watchStart is a request for the present. The watches that begin together with the same deadline share it until it is sent.
type watchStart struct {
	began, deadline time.Time
	cancel          context.CancelCauseFunc

	// watchStarter.mu guards these.
	watches int    // those that wait for it
	addr    string // the server to which it was last sent; empty before that

	done     chan struct{} // closed when the fields below are set
	position int64
	err      error
}

// startWatch moves a cursor to the present. It avoids the connection of the watches, where it could wait for a large
// page or a silent server, and miss the writes of that time. If the server refuses the query of the first watch, the
// others stay at position 0, and their first request for a page finds the present.
func (w *watchStarter) startWatch(ctx context.Context, cursor *feedCursor) error {
	if err := cmp.Or(ctx.Err(), context.Cause(w.pool.open)); err != nil {
		return err
	}
	start, first := w.join(ctx, cursor)
	select {
	case <-start.done:
	case <-ctx.Done():
	}
	if err := w.leave(ctx, start); err != nil {
		return err
	}
	<-start.done
	if start.err == nil {
		cursor.advance(start.position)
	}
	if !first && refused(start.err) {
		return nil
	}
	return start.err
}

// join returns the request for a new watch, and whether it has that watch's query. The caller must call leave.
func (w *watchStarter) join(ctx context.Context, cursor *feedCursor) (start *watchStart, first bool) {
	deadline, _ := ctx.Deadline()
	w.mu.Lock()
	defer w.mu.Unlock()
	shares := w.pool.o.GetPassword == nil // It may need the context of this watch.
	if s := w.last; shares && s != nil && s.joinable() && s.deadline.Equal(deadline) {
		s.watches++
		return s, false
	}
	start = &watchStart{began: time.Now(), deadline: deadline, watches: 1, done: make(chan struct{})}
	ctx, start.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	w.last = start
	go w.send(ctx, start, cursor.command("KCHANGES")) // The user may lack the permission for TIMESTAMP.
	return start, true
}

func (s *watchStart) joinable() bool {
	return s.watches > 0 && s.addr == "" && time.Since(s.began) < startShareTime
}

// leave returns nil if the request has ended, or ends now for the same reason as ctx. The error of the request then names
// the failure. Otherwise leave returns the error for the watch.
func (w *watchStarter) leave(ctx context.Context, start *watchStart) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	start.watches--
	expired := !start.deadline.IsZero() && time.Until(start.deadline) <= 0 // ctx may follow another clock.
	if ctx.Err() == nil || expired {
		return nil
	}
	if start.watches == 0 {
		start.cancel(context.Cause(ctx))
		if ctx.Err() == context.Canceled {
			return nil
		}
	}
	return interrupted(ctx, unanswered(ctx, start.addr))
}

func (w *watchStarter) send(ctx context.Context, start *watchStart, command []string) {
	defer close(start.done)
	if !start.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, start.deadline)
		defer cancel()
	}
	start.err = w.pool.retry(ctx, "", true, func(ctx context.Context, c *Client) error {
		w.mu.Lock()
		start.addr = c.o.Addrs[c.next]
		w.mu.Unlock()
		r, err := w.pool.doBounded(ctx, c, true, command...)
		if err == nil {
			err = r.checkPage("KCHANGES")
		}
		if err == nil {
			start.position = r.Parts[0].Int
		}
		return err
	})
}
