package client

import (
	"context"
	"errors"
	"iter"
	"time"
)

// Election elects one leader among its candidates, in arrival order. It uses the lock and the key
// with its name. The leader holds the lock and publishes its value in the key. Both are attached to
// the leader's lease, so they disappear together. An Election is safe for concurrent use.
type Election struct {
	pool *Pool
	name string
	ttl  time.Duration
}

// Election returns the election with a name. ttl is how long a dead leader stays elected; 0 means
// TTLDefault.
func (p *Pool) Election(name string, ttl time.Duration) *Election { return &Election{p, name, ttl} }

// Leadership is one term of a leader. Resign must be called even if the term has ended.
type Leadership struct {
	e     *Election
	lease *Lease
	hold  *Hold
}

// Campaign waits until this candidate is the leader, and publishes value. ctx bounds only the
// campaign. A candidate whose lease ends while it waits joins the queue again.
func (e *Election) Campaign(ctx context.Context, value string) (*Leadership, error) {
	for again := false; ; again = true {
		l, err := e.campaign(ctx, value)
		if !errors.Is(err, ErrLost) && !(again && Unchanged(err)) {
			return l, err
		}
		if !sleep(ctx, pauseFirst) {
			return nil, ctx.Err()
		}
	}
}

func (e *Election) campaign(ctx context.Context, value string) (*Leadership, error) {
	lease, err := e.pool.Grant(ctx, e.ttl)
	if err != nil {
		return nil, err
	}
	l := &Leadership{e: e, lease: lease}
	l.hold, err = e.pool.Acquire(ctx, LockRequest{Names: []string{e.name}, Wait: Forever, Lease: lease})
	if err == nil {
		for err = l.Proclaim(ctx, value); Uncertain(err) && ctx.Err() == nil; {
			err = l.Proclaim(ctx, value)
		}
	}
	if err != nil {
		lease.Revoke(ctx) // after an error it expires
		return nil, err
	}
	return l, nil
}

// Context returns a context that is cancelled before the leader's lease could expire. See
// Hold.Context.
func (l *Leadership) Context() context.Context { return l.hold.Context() }

// Token returns the fencing token of this term. Every later term has a larger one.
func (l *Leadership) Token() int64 { return l.hold.Token() }

// Fence returns the condition that this term has not ended.
func (l *Leadership) Fence() WriteOption { return IfHeld(l.e.name, l.Token()) }

// Proclaim publishes a new value. Its error matches ErrLost if the term has ended.
func (l *Leadership) Proclaim(ctx context.Context, value string) error {
	_, err := l.e.pool.Set(ctx, l.e.name, value, WithLease(l.lease.ID()), l.Fence())
	if errors.Is(err, ErrCondition) {
		l.hold.cancel(errTaken)
		return errTaken
	}
	return err
}

// Resign ends the term, so that the next candidate is elected. See Lease.Revoke.
func (l *Leadership) Resign(ctx context.Context) error { return l.lease.Revoke(ctx) }

// Leader is the state of an election.
type Leader struct {
	Elected bool   // false while there is no leader
	Value   string // the value that the leader has published
}

// Leader returns the current state of the election.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	return leaderOf(e.pool.Get(ctx, e.name))
}

func leaderOf(kv KeyValue, err error) (Leader, error) {
	if errors.Is(err, ErrNotFound) {
		return Leader{}, nil
	}
	return Leader{err == nil, kv.Value}, err
}

// Observe yields the current state of the election and then every change. An observer that falls
// behind the retained history continues with the current state. The iteration ends after an error,
// which includes the end of ctx.
func (e *Election) Observe(ctx context.Context) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		for {
			err := e.observe(ctx, yield)
			if err == nil {
				return
			}
			if !errors.Is(err, ErrCollected) {
				yield(Leader{}, err)
				return
			}
		}
	}
}

// observe returns nil if the consumer has stopped.
func (e *Election) observe(ctx context.Context, yield func(Leader, error) bool) error {
	at, err := e.pool.Timestamp(ctx)
	if err != nil {
		return err
	}
	leader, err := leaderOf(e.pool.GetAt(ctx, e.name, at))
	if err != nil || !yield(leader, nil) {
		return err
	}
	for commit, err := range e.pool.Watch(ctx, e.name, at) {
		if err != nil {
			return err
		}
		for _, change := range commit.Changes {
			if change.Key == e.name && !yield(Leader{!change.Deleted, change.Value}, nil) {
				return nil
			}
		}
	}
	return nil
}
