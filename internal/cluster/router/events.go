package router

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/async/notify"
)

// leaderEvents wakes the requests that wait for the leader of a partition.
type leaderEvents struct {
	next sync.Map // The *leaderEvent of each partition that a request has asked for.
	// monitor wakes the LeaderMonitor. It has capacity 1.
	monitor chan struct{}
}

type leaderEvent struct {
	ctx    context.Context
	cancel context.CancelFunc
}

// UntilLeaderChange returns a context that ends at the next LeaderChanged of a partition.
func (t *Table) UntilLeaderChange(id uint32) context.Context {
	e, ok := t.events.next.Load(id)
	if !ok {
		fresh := &leaderEvent{}
		fresh.ctx, fresh.cancel = context.WithCancel(context.Background())
		e, _ = t.events.next.LoadOrStore(id, fresh)
	}
	return e.(*leaderEvent).ctx
}

// LeaderChanged wakes the requests that wait for a partition. The node calls it when its replica
// has found or lost a leader, or has begun to serve.
func (t *Table) LeaderChanged(id uint32) {
	if e, ok := t.events.next.LoadAndDelete(id); ok {
		e.(*leaderEvent).cancel()
	}
	notify.Send(t.events.monitor)
}

// AwaitElection holds another node's request while the local replica knows no leader, or was
// elected but serving still returns false. The sender has no event for the end of either state, and
// would otherwise poll. The wait is short, and ends well before the sender's deadline.
func (t *Table) AwaitElection(ctx context.Context, id uint32, serving func() bool) {
	if serving() {
		return
	}
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < 4*BackoffMax {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, BackoffMax)
	defer cancel()
	for ctx.Err() == nil {
		changed := t.UntilLeaderChange(id)
		if leader := t.KnownLeader(id); serving() || leader != "" && leader != t.self {
			return
		}
		select {
		case <-changed.Done():
		case <-ctx.Done():
		}
	}
}

// The delay between retries doubles from BackoffMin to BackoffMax.
const (
	BackoffMin = time.Millisecond
	BackoffMax = 50 * time.Millisecond
)

// Backoff paces the retries of one request. The zero value is ready to use.
type Backoff struct {
	last time.Duration
	// changed is taken before an attempt, so that an event during the attempt is not missed.
	changed <-chan struct{}
}

// Pause waits until the leader of a partition changes or the next delay has passed. The delay
// covers the causes for which this node has no event. Pause returns false if ctx has ended.
func (b *Backoff) Pause(ctx context.Context, t *Table, id uint32) bool {
	b.last = min(max(2*b.last, BackoffMin), BackoffMax)
	timer := time.NewTimer(b.last)
	defer timer.Stop()
	select {
	case <-b.changed:
		b.last = 0
	case <-timer.C:
	case <-ctx.Done():
		return false
	}
	b.changed = t.UntilLeaderChange(id).Done()
	return true
}
