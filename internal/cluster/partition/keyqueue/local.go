package keyqueue

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/base/invariants"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

var (
	// ErrKeyBusy is returned by Latch.Read for a key that is not part of the latch and that others are
	// waiting for. The transaction must start again with a latch that includes it.
	ErrKeyBusy = errors.New("the key is in use by another transaction")
	// ErrOtherPartition is returned by Latch.Read for a key that the partition does not own.
	ErrOtherPartition = errors.New("the key is in another partition")
	// ErrTimeout is returned if a latch was not granted within WaitMax.
	ErrTimeout = errors.New("timed out waiting for other transactions on the key")
)

const (
	// WaitMax is how long one request waits for a local latch.
	WaitMax = 30 * time.Second
	// drainWaitMax is how long a transaction waits for the writes in flight on its keys.
	drainWaitMax = 5 * time.Second
)

// Latch is the right to run a transaction on some keys at the leader. One goroutine uses it, and
// must call Release.
type Latch struct {
	// AcceptsTimestamp, if set before Submit, becomes that of the proposal.Pending.
	AcceptsTimestamp proposal.TimestampCheck

	table *Latches
	latch *latch
	drain bool
	// The fields below are set by Submit.
	pending *proposal.Pending
	writes  []inFlightWrite
}

// subName identifies a name among those with the same Name.Key.
type subName struct {
	space op.Space
	sub   string
}

// inFlightWrite is a version that a latch has queued for the log.
type inFlightWrite struct {
	queue  *keyQueue
	name   subName
	record mvcc.Record
}

// Acquire waits until the earlier transactions on the keys have run. With drain, it also waits
// until their writes are applied, so that Read returns exact timestamps.
func (t *Latches) Acquire(ctx context.Context, keys [][]byte, drain bool) (*Latch, error) {
	t.mu.Lock()
	u := &Latch{table: t, latch: t.join(keys), drain: drain}
	t.mu.Unlock()
	err := t.await(ctx, u.latch.granted, WaitMax, ErrTimeout)
	if err == nil {
		err = t.drain(ctx, u.latch.queues, drain)
	}
	if err != nil {
		u.Release()
		return nil, err
	}
	return u, nil
}

// await waits until done is closed. It returns late if that takes longer than limit.
func (t *Latches) await(ctx context.Context, done <-chan struct{}, limit time.Duration, late error) error {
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
		return proposal.ErrNotLeader
	case <-t.deps.Ctx.Done():
		return context.Cause(t.deps.Ctx)
	}
}

// drain waits for the batches that Latches.unfinished returns.
func (t *Latches) drain(ctx context.Context, queues []*keyQueue, all bool) error {
	if !t.deps.Leads() {
		return proposal.ErrNotLeader
	}
	for _, p := range t.unfinished(queues, all) {
		if err := t.await(ctx, p.Done(), drainWaitMax, proposal.ErrNotLeader); err != nil {
			return err
		}
	}
	return nil
}

// Read returns the version that a name will have when the writes in flight are applied, as
// mvcc.Current does. If inFlight is set, the version is one of those, has its whole value, and its TS is an estimate.
func (u *Latch) Read(ctx context.Context, n op.Name, stringBytesMax uint32) (r mvcc.Record, inFlight bool, err error) {
	t := u.table
	if !t.deps.Machine.Owns(n.Key) {
		if t.deps.Machine.FrozenFor().By != 0 {
			return r, false, proposal.ErrNotLeader
		}
		return r, false, ErrOtherPartition
	}
	q, err := u.include(ctx, n.Key)
	if err != nil {
		return r, false, err
	}
	t.mu.Lock()
	w := q.written[subName{n.Space, string(n.Sub)}]
	t.mu.Unlock()
	if w != nil {
		return w.record, true, nil
	}
	r, err = t.deps.Machine.Current(n, stringBytesMax)
	if !t.deps.Leads() {
		return r, false, proposal.ErrNotLeader // The new leader's entries or snapshot may be half applied.
	}
	return r, false, err
}

// include returns the queue of a key. It adds the key to the latch if no other latch wants it.
func (u *Latch) include(ctx context.Context, key []byte) (*keyQueue, error) {
	t := u.table
	t.mu.Lock()
	q := t.queueOf(key)
	free := len(q.latches) == 0
	if free {
		q.latches, u.latch.queues = append(q.latches, u.latch), append(u.latch.queues, q)
	}
	mine := q.latches[0] == u.latch
	t.mu.Unlock()
	switch {
	case !mine:
		return nil, ErrKeyBusy
	case free:
		return q, t.drain(ctx, []*keyQueue{q}, u.drain)
	}
	return q, nil
}

// Submit queues the transaction's effects for the log and ends its hold on the keys. records[i] is the
// version that o.Writes[i] creates, which later latches read until Release is called. The latch must have
// read every key of o.
func (u *Latch) Submit(o *op.Effects, records []mvcc.Record) (*proposal.Pending, error) {
	t, p := u.table, proposal.New(fsm.RequestBatch{o})
	p.AcceptsTimestamp = u.AcceptsTimestamp
	err := proposal.ErrNotLeader
	if t.deps.Leads() && t.deps.Machine.FrozenFor().By == 0 {
		err = t.enqueue(p)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.leave(u.latch)
	if err != nil {
		return nil, err
	}
	u.pending, u.writes = p, make([]inFlightWrite, len(records))
	for i := range records {
		n := o.Writes[i].Name
		q := t.keys[string(n.Key)]
		if invariants.Enabled {
			t.assertExclusive(u.latch, q)
		}
		if q.written == nil {
			q.written = map[subName]*inFlightWrite{}
		}
		u.writes[i] = inFlightWrite{q, subName{n.Space, string(n.Sub)}, records[i]}
		q.written[u.writes[i].name] = &u.writes[i]
		q.inFlight++
	}
	return p, nil
}

// Release gives up the latch. After Submit, call it when the effects have a result or were abandoned. It
// may be called more than once.
func (u *Latch) Release() {
	t := u.table
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leave(u.latch)
	failed := len(u.writes) > 0 && !u.applied()
	for i := range u.writes {
		w := &u.writes[i]
		q := w.queue
		if q.written[w.name] == w {
			delete(q.written, w.name)
		}
		// The latches that have read a failed write fail too.
		q.untracked = q.untracked || failed
		q.inFlight--
		t.dropIfIdle(q)
	}
	u.writes = nil
}

func (u *Latch) applied() bool {
	select {
	case <-u.pending.Done():
		results, _ := u.pending.Result()
		return slices.ContainsFunc(results, func(r op.Result) bool { return r.Done && !r.Found })
	default:
		return false
	}
}
