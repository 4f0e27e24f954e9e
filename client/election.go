package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"
)

// Election elects one leader among its candidates, in arrival order. It uses the lock and the key
// with its name. The leader holds the lock and publishes its value in the key. Both are attached to
// the leader's lease, so they disappear together. If the key is deleted or overwritten, the leader
// publishes it again, and its leadership ends if that fails for a TTL. An Election is safe for
// concurrent use.
type Election struct {
	pool *Pool
	name string
	ttl  time.Duration
	// lease is the caller's lease, or nil if each campaign grants its own.
	lease *Lease
}

// Election returns the election with a name. ttl is how long a dead leader stays elected; 0 means
// TTLDefault.
func (p *Pool) Election(name string, ttl time.Duration) *Election {
	return &Election{pool: p, name: name, ttl: ttl}
}

// Election returns the election with a name, whose campaigns use this lease instead of granting one. They never
// revoke it, and its end ends them and their leadership.
func (l *Lease) Election(name string) *Election { return &Election{pool: l.pool, name: name, lease: l} }

// Leadership is the time for which one candidate leads. After its end, Resign saves the next candidate the
// rest of the TTL. With Lease.Election, Resign must be called even then, because the lease goes on.
type Leadership struct {
	e     *Election
	lease *Lease
	hold  *Hold

	writing chan struct{} // a semaphore that orders the writes of the key and guards value
	value   string        // the value that was published last
}

// leaderNames is the number of names on a campaign's own lease: the lock and the key. The lease outlives a LOCKBREAK,
// so only the count in the reply to its revocation shows that loss.
const leaderNames = 2

// keyCheckInterval is the longest interval at which a leader checks its key.
const keyCheckInterval = time.Second

// Campaign waits until this candidate is the leader, and publishes value. ctx bounds only the
// campaign. A candidate whose lease ends while it waits joins the queue again. With Lease.Election, it
// returns the cause of the lease's end instead.
func (e *Election) Campaign(ctx context.Context, value string) (*Leadership, error) {
	if e.lease != nil {
		return e.campaign(ctx, value)
	}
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

func (e *Election) campaign(ctx context.Context, value string) (_ *Leadership, err error) {
	if err := e.pool.beginAcquiring(); err != nil {
		return nil, err
	}
	defer e.pool.acquiring.Done()
	lease := e.lease
	if lease == nil {
		if lease, err = e.pool.grant(ctx, e.ttl, e.name); err != nil {
			return nil, err
		}
	}
	l := &Leadership{e: e, lease: lease, writing: make(chan struct{}, 1), value: value}
	l.hold, err = e.pool.Acquire(ctx, LockRequest{Names: []string{e.name}, Wait: Forever, Lease: lease})
	if err == nil {
		err = interrupted(ctx, l.publish(ctx))
	}
	if err != nil {
		l.Resign(ctx) // After an error, the lease expires or the release goes on.
		return nil, err
	}
	go l.keepPublished()
	return l, nil
}

// keepPublished restores the key until the leadership ends. A read of the key that is only slow ends nothing. The own lease
// of a lost leadership expires, which gives the leader's work time to stop.
func (l *Leadership) keepPublished() {
	leading, interval := l.Context(), min(l.lease.ttl/6, keyCheckInterval)
	if l.e.lease == nil {
		defer func() { l.lease.stop(context.Cause(leading)) }()
	}
	for sleep(leading, onGrid(time.Now(), interval, renewalStep)) {
		key, err := l.send(leading, true, "KGET", l.e.name, "META")
		if Unchanged(err) || Uncertain(err) || err == nil && !key.Nil() && key.number("lease") == l.lease.ID() {
			continue
		}
		if err := l.restoreKey(leading, interval); err != nil {
			l.hold.cancel(err)
		}
	}
}

// restoreKey tries for a TTL to publish the value. Its error matches ErrLost.
func (l *Leadership) restoreKey(ctx context.Context, pause time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, l.lease.ttl)
	defer cancel()
	for {
		err := l.publish(ctx)
		if err == nil || errors.Is(err, ErrLost) {
			return err
		}
		if !sleep(ctx, pause) {
			return fmt.Errorf("%w: %v", errUnpublished, err)
		}
	}
}

// send sends a command of the leadership, which can be repeated, apart from the renewals. A write gets the
// time of a transaction, because a split can separate the key from the lease.
func (l *Leadership) send(ctx context.Context, read bool, args ...string) (r Reply, err error) {
	policy := Policy{Attempt: min(l.lease.ttl/3, callTimeout), Unreachable: reachTimeout, Repeatable: true}
	pt := patience{most: writePatience, repeat: min(max(policy.Attempt, repeatRelease), repeatLock)}
	err = l.e.pool.tryApart(ctx, l.e.name, policy, func(attempt context.Context, c *Client) (err error) {
		if read {
			r, err = c.Do(attempt, args...)
			return err
		}
		if err := c.pingIfIdle(attempt); err != nil {
			return err
		}
		ctx, cancel := within(ctx, l.e.pool.open)
		defer cancel()
		r, err = l.e.pool.doMonitored(ctx, c, pt, args...)
		pt.repeat = 0
		return err
	})
	return r, err
}

// publish writes the current value.
func (l *Leadership) publish(ctx context.Context) error {
	return l.write(ctx, keyspace{l.send}, nil)
}

// write sets the key to *value, or to the current value if value is nil.
func (l *Leadership) write(ctx context.Context, keys keyspace, value *string) error {
	select {
	case l.writing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-l.writing }()
	if value == nil {
		value = &l.value
	}
	for {
		err := l.replaceKey(ctx, keys, *value)
		if err == nil || Uncertain(err) {
			l.value = *value
		}
		if !errors.Is(err, ErrCondition) {
			return err
		}
		// Either the key has changed since it was read, or the leadership has ended.
		_, err = l.hold.h.renewal(l.hold.grants).renew(ctx)
		if errors.Is(err, errTaken) {
			l.hold.cancel(errTaken)
		}
		if err != nil {
			return err
		}
	}
}

// replaceKey overwrites the version of the key that it has just read. A write that a stalled server
// applies late therefore cannot overwrite a later value.
func (l *Leadership) replaceKey(ctx context.Context, keys keyspace, value string) error {
	current, err := keys.send(ctx, true, "KGET", l.e.name, "META")
	if err != nil {
		return withoutEffect(err)
	}
	unchanged := IfRevision(0)
	if !current.Nil() {
		unchanged = IfTimestamp(current.number("timestamp"))
	}
	_, err = keys.Set(ctx, l.e.name, value, WithLease(l.lease.ID()), l.Fence(), unchanged)
	return err
}

// Context returns a context that is cancelled before the leader's lease could expire. See
// Hold.Context.
func (l *Leadership) Context() context.Context { return l.hold.Context() }

// Token returns the fencing token of this leadership. Every later leadership has a larger one.
func (l *Leadership) Token() int64 { return l.hold.Token() }

// Fence returns the condition that this leadership has not ended.
func (l *Leadership) Fence() WriteOption { return IfHeld(l.e.name, l.Token()) }

// Proclaim publishes a new value. Its error matches ErrLost if the leadership has ended.
func (l *Leadership) Proclaim(ctx context.Context, value string) error {
	return l.write(ctx, l.e.pool.keyspace, &value)
}

// Resign ends the leadership, so that the next candidate is elected. See Lease.Revoke. With Lease.Election, it
// releases the lock like Hold.Unlock, and then waits at most two seconds for the deletion of the key. The error matches
// ErrLost if the leadership had already ended.
func (l *Leadership) Resign(ctx context.Context) error {
	switch {
	case l.e.lease == nil:
		return l.lease.Revoke(ctx)
	case l.hold == nil: // The campaign has failed before the grant.
		return nil
	}
	err := l.hold.Unlock(ctx)
	withdrawn := make(chan struct{})
	go func() {
		defer close(withdrawn)
		for leased := l.lease.Context(); l.withdraw(leased) && sleep(leased, keyCheckInterval); {
		}
	}()
	if err == nil || errors.Is(err, ErrLost) {
		select {
		case <-withdrawn:
		case <-ctx.Done():
		case <-time.After(releaseTimeout):
		}
	}
	return err
}

// withdraw deletes the key from a lease that outlasts the leadership, and reports whether it must be called again. It
// waits for the release of the lock, after which no late write of this leader can restore the key. A later
// leader on the same lease keeps the key.
func (l *Leadership) withdraw(ctx context.Context) (again bool) {
	info, err := l.send(ctx, true, "LOCKINFO", l.e.name)
	for _, h := range parseHolders(info) {
		if h.Lease == l.lease.id {
			return h.Token == l.Token()
		}
	}
	var key Reply
	if err == nil {
		key, err = l.send(ctx, true, "KGET", l.e.name, "META")
	}
	if err == nil && key.number("lease") == l.lease.id {
		_, err = keyspace{l.send}.Delete(ctx, l.e.name, IfTimestamp(key.number("timestamp")))
	}
	return Unchanged(err) || Uncertain(err)
}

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
