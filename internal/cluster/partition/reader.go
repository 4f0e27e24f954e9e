package partition

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// reader serves reads on the leader, from the record cache or from a storage snapshot.
type reader struct {
	*core
	// queue holds the resolutions of intents, for which a read may wait.
	queue *proposal.Queue
	// annotate adds what only the leader knows to results.
	annotate func(at op.Timestamp, ops []op.Op, results []op.Result)
	fetcher  *timestampFetcher
	// uncachedExpire is set if the last read that missed the cache met an expiry time. The next one
	// then requests a timestamp in advance.
	uncachedExpire atomic.Bool
}

// Read runs read-only operations on one state. With mvcc.Latest, it reads the current state and is
// linearizable. Otherwise it reads the snapshot at a timestamp that the oracle has already
// allocated.
func (r *Replica) Read(ctx context.Context, at op.Timestamp, ops []op.Op) ([]op.Result, error) {
	return r.ReadFor(ctx, Confirmer{}, at, ops)
}

// ReadFor is Read with a confirmer.
func (r *Replica) ReadFor(ctx context.Context, by Confirmer, at op.Timestamp, ops []op.Op) ([]op.Result, error) {
	p := r.PrepareRead(ctx, by, at, ops)
	return p.Run(ctx)
}

// PreparedRead is a Read that has confirmed the leadership, but holds no results yet.
type PreparedRead struct {
	replica *Replica
	at      op.Timestamp
	ops     []op.Op
	err     error
	// term and restores are from before the confirmation.
	term, restores uint64
	// clock and uncached are for reads of the current state; see expiringread.go.
	clock    readClock
	uncached bool
}

// PrepareRead is the part of Read that waits for other nodes. Concurrent calls for several partitions
// share their messages. Run returns any error.
func (r *Replica) PrepareRead(ctx context.Context, by Confirmer, at op.Timestamp, ops []op.Op) PreparedRead {
	p := PreparedRead{replica: r, at: at, ops: ops, term: r.term.Load(), restores: r.machine.Restores()}
	switch kind := ops[0].Kind(); {
	case p.term == 0:
		p.err = ErrNotLeader
	case len(ops) == 1 && (kind == op.KindPessimisticLock || kind == op.KindWriterTurn || kind == op.KindKeyLatch):
	case at == mvcc.Latest:
		r.reader.startClockIfNeeded(&p)
		p.err = r.prepareLatest(ctx, ops, by)
	default:
		p.err = r.prepareRead(ctx, at, by)
	}
	return p
}

// Run completes the Read.
func (p *PreparedRead) Run(ctx context.Context) ([]op.Result, error) {
	r, ops := p.replica, p.ops
	if p.err != nil || r.term.Load() != p.term {
		return nil, cmp.Or(p.err, ErrNotLeader)
	}
	r.countReads(ops)
	if o, ok := ops[0].(*op.PessimisticLock); ok && len(ops) == 1 {
		res, err := r.proposer.latches.RunPessimistic(ctx, o)
		return []op.Result{res}, err
	}
	if o, ok := ops[0].(*op.WriterTurn); ok && len(ops) == 1 {
		res, err := r.pessimistic.RunTurn(ctx, o)
		return []op.Result{res}, err
	}
	if o, ok := ops[0].(*op.KeyLatch); ok && len(ops) == 1 {
		res, err := r.proposer.latches.RunRemote(ctx, o)
		return []op.Result{res}, err
	}
	if p.at != mvcc.Latest {
		return r.reader.readPreparedAt(ctx, p.at, ops, p.restores)
	}
	results, at, err := r.reader.readLatest(ctx, p)
	if !errors.Is(err, mvcc.ErrNeedsTime) {
		return results, err
	}
	for ; ; at = 0 {
		if at == 0 {
			at, err = r.cfg.Timestamps.Next(ctx, 1)
			if err != nil {
				return nil, errors.Join(ErrNoTimestamp, err)
			}
		}
		results, err = r.reader.readAt(ctx, at, ops)
		if err != nil || !anySuperseded(ops, results) || ctx.Err() != nil {
			return results, err
		}
	}
}

func anySuperseded(ops []op.Op, results []op.Result) bool {
	for i, o := range ops {
		if op.Superseded(o, &results[i]) {
			return true
		}
	}
	return false
}

// readAt serves reads at a timestamp.
func (r *reader) readAt(ctx context.Context, at op.Timestamp, ops []op.Op) ([]op.Result, error) {
	restores := r.machine.Restores()
	if err := r.prepareRead(ctx, at, Confirmer{}); err != nil {
		return nil, err
	}
	return r.readPreparedAt(ctx, at, ops, restores)
}

// readPreparedAt is readAt after prepareRead.
func (r *reader) readPreparedAt(ctx context.Context, at op.Timestamp, ops []op.Op, restores uint64) ([]op.Result, error) {
	results, _, ok, err := r.readCached(ctx, at, ops)
	if err != nil {
		return withoutTurn(len(ops), err)
	}
	if ok && r.machine.Restores() == restores {
		r.annotate(at, ops, results)
		return results, nil
	}
	results, _, err = r.readStore(ctx, at, ops, restores)
	return results, err
}

// readCached serves reads from the record cache, if possible. The results lack what annotate adds, and
// are valid only before expiry, unless that is 0. An error is one of runGated.
func (r *reader) readCached(ctx context.Context, at op.Timestamp, ops []op.Op) (results []op.Result, expiry op.Timestamp, ok bool, err error) {
	read := func(observer fsm.RecordObserver) {
		if at == mvcc.Latest {
			results, expiry, ok = r.machine.ReadCached(ops, observer)
		} else {
			results, ok = r.machine.ReadCachedAt(at, ops, observer)
		}
	}
	if readsCollection(ops) {
		err = r.cfg.Limits.runGated(ctx, false, read)
	} else {
		read(nil)
	}
	return results, expiry, ok, err
}

// readStore serves reads from a storage snapshot. restores is the value of Machine.Restores from
// before the leadership was confirmed. The outcome is valid only before expiry, unless that is 0.
func (r *reader) readStore(ctx context.Context, at op.Timestamp, ops []op.Op, restores uint64) (_ []op.Result, expiry op.Timestamp, _ error) {
	results, expiry, err := r.readSnapshot(ctx, at, ops, restores)
	if err != nil || !r.awaitResolution(ctx, results) {
		return results, expiry, err
	}
	return r.readSnapshot(ctx, at, ops, restores)
}

// resolutionWait limits how long a read waits for an op.Resolve that is queued or in flight.
const resolutionWait = 250 * time.Millisecond

// awaitResolution waits for the resolution of the first intent in results if it is queued or in flight,
// and reports whether it has finished. The router would need several round trips to resolve the intent.
func (r *reader) awaitResolution(ctx context.Context, results []op.Result) bool {
	i := slices.IndexFunc(results, func(res op.Result) bool { return res.Status == op.Blocked })
	if i < 0 {
		return false
	}
	intent := results[i].Intent
	pending := r.queue.Unfinished(func(o op.Op) bool {
		resolve, ok := o.(*op.Resolve)
		return ok && resolve.Txn == intent.Txn && slices.ContainsFunc(resolve.Names, intent.Name.Equal)
	})
	if len(pending) == 0 {
		return false
	}
	select {
	case <-pending[0].Done():
		return true
	case <-time.After(resolutionWait):
	case <-ctx.Done():
	}
	return false
}

// readSnapshot is one attempt of readStore.
func (r *reader) readSnapshot(ctx context.Context, at op.Timestamp, ops []op.Op, restores uint64) (results []op.Result, expiry op.Timestamp, err error) {
	limits, ranges := &r.cfg.Limits, IsRangeRead(ops)
	refusal := limits.runGated(ctx, ranges, func(observer fsm.RecordObserver) {
		if !ranges {
			var slot readSlot
			slot, err = limits.Reads.acquire(ctx)
			if err != nil {
				return
			}
			defer slot.release()
		}
		if ops[0].Kind() == op.KindVersion { // A transaction validates its reads while it holds latches.
			observer = nil
		}
		results, expiry, err = r.readAdmitted(ctx, at, ops, restores, observer)
	})
	if refusal != nil {
		results, err = withoutTurn(len(ops), refusal)
		return results, 0, err
	}
	return results, expiry, err
}

// readAdmitted is readSnapshot once the node's limits allow the reads.
func (r *reader) readAdmitted(ctx context.Context, at op.Timestamp, ops []op.Op, restores uint64, observer fsm.RecordObserver) (_ []op.Result, expiry op.Timestamp, err error) {
	if ops[0].Kind() == op.KindChanges {
		r.stats.changePages.Add(1)
	}
	ticket, epoch := r.machine.CacheTicket(), r.machine.ReadEpoch()
	snap := r.cfg.Store.Snapshot()
	defer snap.Close()
	if r.machine.Restores() != restores {
		// The replica has lost the leadership since, and the store may hold part of the new
		// leader's snapshot.
		return nil, 0, ErrNotLeader
	}
	results := make([]op.Result, len(ops))
	size, unread := 0, 0
	points := &mvcc.AssumeLive{Reader: fsm.Observed(fsm.Caching(snap, ticket), observer)}
	for i, o := range ops {
		if size >= readBytesMax {
			ops, results, unread = ops[:i], results[:i], len(ops)-i
			break
		}
		if i > 0 && ctx.Err() != nil {
			return nil, 0, ctx.Err() // each operation may scan a whole range, and the caller has gone
		}
		switch {
		case op.Is(o, op.PointRead):
			results[i], err = r.machine.Read(points, at, o)
		case o.Kind() == op.KindScan:
			listing := snap.Listing()
			results[i], err = r.machine.Read(fsm.Caching(listing, ticket), at, o)
			listing.Done()
		default:
			results[i], err = r.machine.Read(snap, at, o)
		}
		if err != nil {
			return nil, points.Expiry, err
		}
		size += results[i].DataBytes()
	}
	if r.machine.ReadEpoch() != epoch {
		// After a merge, the partition owns keys for which the snapshot may hold the stale data of
		// a lagging replica of the neighbour. After a flush has ended, nothing hides its keys in the snapshot.
		return nil, 0, ErrNotLeader
	}
	r.annotate(at, ops, results)
	return appendAgain(results, unread), points.Expiry, nil
}

// SnapshotRead is a set of reads at one timestamp, which the oracle must have allocated already.
// Nodes exchange it in the order of its fields.
type SnapshotRead struct {
	At  op.Timestamp
	Ops []op.Op
}

// ReadEach runs several snapshot reads and returns all results in order. It raises the max read
// timestamp once, to the largest timestamp, and confirms the leadership once.
func (r *Replica) ReadEach(ctx context.Context, by Confirmer, reads []SnapshotRead) (all []op.Result, err error) {
	if r.term.Load() == 0 {
		return nil, ErrNotLeader
	}
	restores := r.machine.Restores()
	var at op.Timestamp
	for i := range reads {
		at = max(at, reads[i].At)
		r.countReads(reads[i].Ops)
	}
	if err := r.prepareRead(ctx, at, by); err != nil {
		return nil, err
	}
	size := 0
	for i := range reads {
		p := &reads[i]
		if size >= readBytesMax {
			all = appendAgain(all, len(p.Ops))
			continue
		}
		results, err := r.reader.readPreparedAt(ctx, p.At, p.Ops, restores)
		if err != nil {
			return nil, err
		}
		all = append(all, results...)
		size += dataBytes(results)
	}
	return all, nil
}

// LeadershipProof shows that a replica was the leader at some moment during ProveLeadership. At
// that moment, it had applied every write acknowledged before the call, and Observer.KeysChanged
// had received everything applied in the term. Nodes exchange it in the order of its fields.
type LeadershipProof struct {
	Partition uint32
	Term      uint64
	From, To  op.Position // the partition's range at that moment
	// IntentKeys are the keys that had intents. Their transactions may already be acknowledged.
	// KeysChanged reports the keys when the intents are resolved.
	IntentKeys []string `codec:"-"`
	// Truncated is set if there were more such keys than requested.
	Truncated bool `codec:"-"`
}

// ProveLeadership confirms the leadership and lists up to most keys with intents. It returns the
// same errors as Read.
func (r *Replica) ProveLeadership(ctx context.Context, most int) (c LeadershipProof, err error) {
	term := r.term.Load()
	if term == 0 {
		return c, ErrNotLeader
	}
	if err := r.confirmLeadership(ctx, Confirmer{}); err != nil {
		return c, err
	}
	notified := r.machine.NotifiedState()
	c = LeadershipProof{Partition: r.cfg.ID, Term: term, From: notified.From, To: notified.To}
	if notified.Intents > 0 {
		if err := r.reader.listIntents(&c, most); err != nil {
			return c, err
		}
	}
	if r.term.Load() != term {
		return c, ErrNotLeader
	}
	return c, nil
}

func (r *reader) listIntents(c *LeadershipProof, most int) error {
	snap := r.cfg.Store.Snapshot()
	defer snap.Close()
	return mvcc.Intents(snap, op.SpaceKey, c.From, func(i op.Intent) (bool, error) {
		at := op.Position{Slot: i.Name.Slot(), Name: i.Name.Key}
		switch {
		case !fsm.IsEnd(c.To) && fsm.Compare(at, c.To) >= 0:
			return false, nil
		case len(c.IntentKeys) >= most:
			c.Truncated = true
			return false, nil
		}
		c.IntentKeys = append(c.IntentKeys, string(i.Name.Key))
		return true, nil
	})
}
