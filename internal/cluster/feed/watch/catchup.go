package watch

import (
	"context"
	"time"

	"kahuna/internal/base/clock/backoff"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// catchUp reads for a watcher that is far behind its topic, and joins again if there are no changes.
func (s *Service) catchUp(ctx context.Context, o op.Changes, progress func(op.Timestamp), then func(op.Outcome)) {
	reads, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	out := s.readBacklog(reads, &o)
	for pauses := backoff.New(router.BackoffMin, time.Second); transient(out.Err) && pauses.Pause(reads); {
		out = s.readBacklog(reads, &o)
	}
	switch {
	case out.Err != nil && s.ctx.Err() != nil:
		then(op.Outcome{Err: errStopping})
	case out.Err != nil && ctx.Err() != nil:
		then(endOfWait(ctx, &watcher{since: o.Since}))
	case out.Err != nil || out.Status != op.OK || len(out.Items) > 0:
		then(out)
	default:
		o.Since = out.TS
		s.AwaitChanges(ctx, &o, progress, then)
	}
}

// readBacklog reads a page in turn with the topics. The clients of a failed node bring thousands of old positions at
// once, and most have missed nothing. An empty page therefore spares the other watchers of its topic their reads: they get
// an empty page that ends at their own position.
func (s *Service) readBacklog(ctx context.Context, o *op.Changes) op.Outcome {
	select {
	case s.turns.confirming <- struct{}{}:
		defer func() { <-s.turns.confirming }()
	case <-ctx.Done():
		return op.Outcome{Err: ctx.Err()}
	}
	if s.topicAdmits(o) {
		return op.Outcome{TS: o.Since}
	}
	out := s.Changes(ctx, o)
	if out.Err == nil && out.Status == op.OK && len(out.Items) == 0 {
		s.extendQuiet(o, out.TS)
	}
	return out
}

func (s *Service) topicAdmits(o *op.Changes) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.topics[queryOf(o)]
	return t != nil && t.admits(o.Since)
}

// extendQuiet tells a topic that it has no change in (o.Since, upTo], if that adjoins its own interval without changes.
func (s *Service) extendQuiet(o *op.Changes, upTo op.Timestamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.topics[queryOf(o)]; t != nil && upTo >= t.quietSince {
		t.quietSince = min(t.quietSince, o.Since)
	}
}
