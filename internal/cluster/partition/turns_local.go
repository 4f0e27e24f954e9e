package partition

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

var (
	// ErrKeyBusy is returned by Turn.Read for a key that is not part of the turn and that others are
	// waiting for. The transaction must start again with a turn that includes it.
	ErrKeyBusy = errors.New("the key is in use by another transaction")
	// ErrOtherPartition is returned by Turn.Read for a key that the partition does not own.
	ErrOtherPartition = errors.New("the key is in another partition")
	// ErrTurnTimeout is returned if a turn was not granted within TurnWaitMax.
	ErrTurnTimeout = errors.New("timed out waiting for other transactions on the key")
)

const (
	// TurnWaitMax is how long one request waits for a local turn.
	TurnWaitMax = 30 * time.Second
	// settleWaitMax is how long a transaction waits for the writes in flight on its keys.
	settleWaitMax = 5 * time.Second
)

// Turn is the right to run a transaction on some keys at the leader. One goroutine uses it, and
// must call End.
type Turn struct {
	r       *Replica
	turn    *turn
	settled bool
	// The fields below are set by Submit.
	pending *Pending
	writes  []inFlightWrite
}

// subName identifies a name among those with the same Name.Key.
type subName struct {
	space op.Space
	sub   string
}

// inFlightWrite is a version that a turn has queued for the log.
type inFlightWrite struct {
	queue  *keyQueue
	name   subName
	record mvcc.Record
}

// TakeTurn waits until the earlier transactions on the keys have run. With settled, it also waits
// until their writes are applied, so that Read returns exact timestamps.
func (r *Replica) TakeTurn(ctx context.Context, keys [][]byte, settled bool) (*Turn, error) {
	t := &r.proposer.turns
	t.mu.Lock()
	u := &Turn{r: r, turn: t.join(keys), settled: settled}
	t.mu.Unlock()
	err := r.await(ctx, u.turn.granted, TurnWaitMax, ErrTurnTimeout)
	if err == nil {
		err = r.settle(ctx, u.turn.queues, settled)
	}
	if err != nil {
		u.End()
		return nil, err
	}
	return u, nil
}

// await waits until done is closed. It returns late if that takes longer than limit.
func (r *Replica) await(ctx context.Context, done <-chan struct{}, limit time.Duration, late error) error {
	select {
	case <-done:
		return nil
	default:
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-done:
		return nil
	case <-timer.C:
		return late
	case <-ctx.Done():
		return ErrNotLeader
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
}

// settle waits for the batches that turnTable.unfinished returns.
func (r *Replica) settle(ctx context.Context, queues []*keyQueue, all bool) error {
	if !r.Leads() {
		return ErrNotLeader
	}
	for _, p := range r.proposer.turns.unfinished(queues, all) {
		if err := r.await(ctx, p.done, settleWaitMax, ErrNotLeader); err != nil {
			return err
		}
	}
	return nil
}

// Read returns the version that a name will have when the writes in flight are applied, as
// mvcc.Current does. If inFlight is set, the version is one of those, and its TS is an estimate.
func (u *Turn) Read(ctx context.Context, n op.Name) (r mvcc.Record, inFlight bool, err error) {
	if !u.r.machine.Owns(n.Key) {
		if u.r.frozen() {
			return r, false, ErrNotLeader
		}
		return r, false, ErrOtherPartition
	}
	q, err := u.include(ctx, n.Key)
	if err != nil {
		return r, false, err
	}
	t := &u.r.proposer.turns
	t.mu.Lock()
	w := q.written[subName{n.Space, string(n.Sub)}]
	t.mu.Unlock()
	if w != nil {
		return w.record, true, nil
	}
	if r, err = u.r.machine.Current(n); !u.r.Leads() {
		return r, false, ErrNotLeader // The new leader's entries or snapshot may be half applied.
	}
	return r, false, err
}

// include returns the queue of a key. It adds the key to the turn if no other turn wants it.
func (u *Turn) include(ctx context.Context, key []byte) (*keyQueue, error) {
	t := &u.r.proposer.turns
	t.mu.Lock()
	q := t.queueOf(key)
	free := len(q.turns) == 0
	if free {
		q.turns, u.turn.queues = append(q.turns, u.turn), append(u.turn.queues, q)
	}
	mine := q.turns[0] == u.turn
	t.mu.Unlock()
	switch {
	case !mine:
		return nil, ErrKeyBusy
	case free:
		return q, u.r.settle(ctx, []*keyQueue{q}, u.settled)
	}
	return q, nil
}

// Submit queues the transaction's effects for the log and passes the turn on. records[i] is the
// version that o.Writes[i] creates, which later turns read until End is called. The turn must have
// read every key of o.
func (u *Turn) Submit(o *op.Effects, records []mvcc.Record) (*Pending, error) {
	p, err := u.r.proposer.submit(newPending(fsm.RequestBatch{o}))
	t := &u.r.proposer.turns
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.leave(u.turn)
	if err != nil {
		return nil, err
	}
	u.pending, u.writes = p, make([]inFlightWrite, len(records))
	for i := range records {
		n := o.Writes[i].Name
		q := t.keys[string(n.Key)]
		if q.written == nil {
			q.written = map[subName]*inFlightWrite{}
		}
		u.writes[i] = inFlightWrite{q, subName{n.Space, string(n.Sub)}, records[i]}
		q.written[u.writes[i].name] = &u.writes[i]
		q.inFlight++
	}
	return p, nil
}

// End gives up the turn. After Submit, call it when the effects have a result or were abandoned. It
// may be called more than once.
func (u *Turn) End() {
	t := &u.r.proposer.turns
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leave(u.turn)
	failed := len(u.writes) > 0 && !u.applied()
	for i := range u.writes {
		w := &u.writes[i]
		q := w.queue
		if q.written[w.name] == w {
			delete(q.written, w.name)
		}
		// The turns that have read a failed write fail too.
		q.unsettled = q.unsettled || failed
		q.inFlight--
		t.dropIfIdle(q)
	}
	u.writes = nil
}

func (u *Turn) applied() bool {
	select {
	case <-u.pending.done:
		return slices.ContainsFunc(u.pending.results, func(r op.Result) bool { return r.Done && !r.Found })
	default:
		return false
	}
}
