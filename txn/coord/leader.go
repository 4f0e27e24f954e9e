package coord

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// A transaction on keys of one partition runs at the partition's leader. It waits for the latch on
// the keys, reads the leader's state including the writes in flight, queues its writes for the log
// as an op.Effects, and releases the latch without waiting for the log. Applying the effects
// validates every read, and the transaction takes effect at that entry's timestamp.
//
// The transaction estimates the time from its ID, which may be up to a minute old. The validation
// covers whether each key was live, but not the times that the transaction has written or returned.
// If the ID is not recent, the estimate is therefore compared with a fresh timestamp: that of the log
// entry before it is proposed, or one that is requested during the validating read. If cluster time
// has jumped or drifted, the attempt is repeated.

// errNeedsApplied means that a transaction needs the timestamp of a write that is in flight.
var errNeedsApplied = errors.New("the transaction needs the timestamps of writes in flight")

// leaderNamesMax is the most names that a transaction at the leader may read. It keeps large read
// sets out of the log.
const leaderNamesMax = 4096

// manyPages is the number of pages, read or written, from which a declined transaction waits for latches
// before it runs again, so that it does not do all its work only to conflict.
const manyPages = 1024

// atLeader is the state of a tx that runs at the leader.
type atLeader struct {
	t         *tx
	latch     *keyqueue.Latch
	applied   bool       // no write is in flight on the latch's keys
	busy      []byte     // the key for which Latch.Read returned ErrKeyBusy
	reads     op.Effects // what the transaction has read
	conflicts int        // of the earlier attempts
	expiring  bool       // it has read a live key with an expiry time
}

// atLeader runs the job at the leader of its keys, which may be this node.
func (x *execution) atLeader(ctx context.Context) error {
	var local *leaderRun
	res, err := x.c.o.Shipper.Run(ctx, x.keys[0], func(replica *partition.Replica) (op.Result, error) {
		local = &leaderRun{c: x.c, replica: replica, job: x.job, keys: x.keys}
		return local.run(ctx)
	}, func() []byte {
		local = nil
		return encodeJob(x.job, x.keys)
	})
	x.unchanged = res.WroteNothing()
	switch {
	case err != nil:
		return err
	case metLock(&res):
		x.claims, err = codec.Decode[[]op.Name](res.Value)
		return cmp.Or(err, errNeedsTurn)
	case res.Status != op.OK:
		x.latched = x.latched || res.Status == op.Unsupported && res.PagesUsed() >= manyPages
		return errDeclined
	case local != nil:
		x.out.Done = res.Done
		return local.failure
	}
	x.out = Outcome{Done: res.Done, Reply: res.Value}
	return nil
}

// leaderRun runs a Job on a local replica.
type leaderRun struct {
	c         *Coordinator
	replica   *partition.Replica
	job       *Job
	keys      [][]byte
	request   op.RequestID // zero unless the job was shipped
	reply     []byte       // of a shipped job, set by its Run
	applied   bool         // attempts wait until the writes in flight on their keys are applied
	retried   bool
	conflicts int
	claims    []op.Name // of the last attempt that has met a pessimistic lock
	// unchecked is the ID of this attempt if its estimate of the time must be checked. Otherwise its TS is 0.
	unchecked tso.ID
	failure   error // the error of the last Job.Run
	pages     int   // that it has read and written
}

// recordedReplyBytes is the size of the largest reply that is recorded with a shipped transaction.
const recordedReplyBytes = 1 << 10

// metLock reports whether a leaderRun has ended at a pessimistic lock.
func metLock(res *op.Result) bool { return res.Status == op.Unsupported && len(res.Value) > 0 }

// run makes attempts until one is valid. The result is Done unless a watch failed. Its status is
// op.Unsupported if the transaction cannot run here, and it then has PagesUsed.
//
// If a pessimistic lock is the reason, Value has the transaction's claims. The client's node waits for the turn, because
// only it can see whether the client is still there.
func (l *leaderRun) run(ctx context.Context) (op.Result, error) {
	l.applied = len(l.job.Watches) > 0
	until := time.Now().Add(l.c.retryTime())
	for ; ; l.retried = true {
		res, err := l.attempt(ctx)
		switch {
		case err == errDeclined || res.Status == op.TooLarge || res.Status == op.Oversized:
			declined := op.Result{Status: op.Unsupported}
			declined.SetPagesUsed(int64(l.pages))
			return declined, nil
		case err == keyqueue.ErrLocked:
			return op.Result{Status: op.Unsupported, Value: codec.Append(nil, &l.claims)}, nil
		case err == errNeedsApplied || errors.Is(err, partition.ErrQueueFull) && !l.applied:
			l.applied = true
		case err == keyqueue.ErrKeyBusy:
		case err != ErrConflict:
			return res, err
		case l.retried && time.Now().After(until):
			return op.Result{Status: op.Again}, nil
		default:
			l.conflicts++
		}
	}
}

func (l *leaderRun) attempt(ctx context.Context) (op.Result, error) {
	id, recent, err := l.c.ids.Stocked(ctx)
	if err != nil {
		return op.Result{}, errors.Join(partition.ErrNoTimestamp, err)
	}
	latch, err := l.replica.Latches().Acquire(ctx, l.keys, l.applied)
	if err != nil {
		return op.Result{}, err
	}
	defer latch.Release()
	start, began := id.TS, id.Since
	l.unchecked = id
	if recent || l.retried {
		l.unchecked.TS = 0
	}
	if l.retried { // The last attempt may have misjudged the time.
		start, err = l.c.router.Now(ctx, 1)
		if err != nil {
			return op.Result{}, errors.Join(partition.ErrNoTimestamp, err)
		}
		began = time.Now()
	}
	l.reply = nil // A watch can end the attempt before Job.Run.
	t := l.c.newTx(start, began)
	t.leader = &atLeader{t: t, latch: latch, applied: l.applied, conflicts: l.conflicts}
	done, failure := t.run(ctx, l.job.Watches, l.job.Run)
	l.pages = t.set.pages.reads + t.set.pageWrites
	if err := l.interruption(t); err != nil {
		return op.Result{}, err
	}
	l.failure = failure
	if errors.Is(failure, ErrConflict) {
		return op.Result{}, errDeclined
	}
	o, records := t.leader.effects(done)
	if len(records) > 0 {
		o.Request = l.request
		if len(l.reply) <= recordedReplyBytes || l.job.ofSteps && len(l.reply) <= shippedRepliesBytesMax {
			o.Reply = l.reply
		}
	}
	withinBudget := len(records) == 0 || collection.WithinBudget(t.set.pages.reads, t.set.pageWrites)
	if op.Size(o) > l.c.o.BytesMax || !withinBudget {
		return op.Result{}, errDeclined
	}
	res, err := l.commit(ctx, t.leader, o, records)
	if err == keyqueue.ErrLocked {
		l.claims = t.set.claims()
	}
	if err == nil && len(records) == 0 {
		res.SetWroteNothing()
	}
	res.Done = done || failure != nil
	return res, err
}

// interruption returns the reason why an attempt was interrupted, unless the job caused it.
func (l *leaderRun) interruption(t *tx) error {
	switch {
	case t.err == keyqueue.ErrKeyBusy:
		l.keys = append(slices.Concat(l.keys, t.set.keys()), t.leader.busy)
		if len(l.keys) > 2*leaderNamesMax {
			return errDeclined
		}
		return t.err
	case t.err == keyqueue.ErrOtherPartition, errors.Is(t.err, mvcc.ErrNoRoom), errors.Is(t.err, mvcc.ErrDamaged):
		return errDeclined
	case t.err == errDeclined, t.err == errNeedsApplied, t.err == partition.ErrNotLeader, t.err == partition.ErrStopped:
		return t.err
	}
	return nil
}

// commit validates the reads of an attempt and applies its writes. It returns ErrConflict if the
// attempt must be repeated. An attempt that failed is validated too, because its error may reveal
// what it has read.
func (l *leaderRun) commit(ctx context.Context, a *atLeader, o *op.Effects, records []mvcc.Record) (op.Result, error) {
	latch := a.latch
	if len(o.Digests) == 0 && (len(o.Versions) == 0 || len(o.Writes) == 0 && !l.retried) {
		latch.Release()
		return op.Result{}, l.validateWithTime(ctx, a)
	}
	if l.unchecked.TS != 0 {
		latch.AcceptsTimestamp = l.unchecked.Predicts
	}
	res, err := l.c.o.Shipper.Commit(ctx, latch, o, records)
	switch {
	case errors.Is(err, proposal.ErrTimestampRefused):
		l.c.ids.Refill()
		return op.Result{}, ErrConflict
	case errors.Is(err, partition.ErrUncertain) && len(o.Writes) == 0:
		return op.Result{}, partition.ErrNotLeader
	case err != nil || slices.Contains([]op.Status{op.Moved, op.TooLarge, op.Oversized, op.Unknown}, res.Status):
		return op.Result{Status: res.Status}, err
	case res.Found: // The request was cancelled, so no sender waits for this result.
		return op.Result{}, partition.ErrUncertain
	case !res.Done:
		return op.Result{}, ErrConflict
	}
	return op.Result{}, nil
}

// validateWithTime is validate, but also checks the attempt's estimate of the time if necessary.
func (l *leaderRun) validateWithTime(ctx context.Context, a *atLeader) error {
	var refill *tso.Refill
	if l.unchecked.TS != 0 && !a.expiring { // Otherwise the read requests a timestamp.
		refill = l.c.ids.Refill()
	}
	asked := time.Now()
	readAt, err := l.validate(ctx, a.reads.Versions)
	if err != nil || l.unchecked.TS == 0 {
		return err
	}
	fresh := tso.ID{TS: readAt, Asked: asked, Received: time.Now()}
	if readAt == 0 {
		if refill == nil {
			refill = l.c.ids.Refill()
		}
		fresh, err = refill.Await(ctx)
		if err != nil {
			return errors.Join(partition.ErrNoTimestamp, err)
		}
	}
	if !l.unchecked.Predicts(fresh.TS, fresh.Asked, fresh.Received) {
		l.c.ids.Refill()
		return ErrConflict
	}
	return nil
}

// validate checks with a linearizable read that the versions are current. That needs no log entry.
// readAt is the timestamp of the read, or 0 if it has none.
func (l *leaderRun) validate(ctx context.Context, seen []op.ReadVersion) (readAt op.Timestamp, err error) {
	if len(seen) == 0 {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, l.c.paced(l.c.o.Retry))
	defer cancel()
	results, err := l.replica.Read(ctx, mvcc.Latest, versionChecks(seen))
	if err != nil {
		return 0, errors.Join(partition.ErrNotLeader, ctx.Err())
	}
	for i, r := range results {
		if err := checkVersion(seen[i], &r); err != nil {
			return 0, err
		}
		readAt = max(readAt, r.ReadAt)
	}
	return readAt, nil
}

// effects returns the reads of the transaction and, if it commits, its writes together with the
// versions that they create.
func (a *atLeader) effects(commits bool) (o *op.Effects, records []mvcc.Record) {
	t, o := a.t, &a.reads
	now := t.clock()
	if !commits {
		return o, nil
	}
	if t.steps != nil && t.steps.writes > 0 {
		o.Before = t.set.firstExpiry()
		return o, t.steps.effects(o, now)
	}
	for _, n := range t.set.order {
		if n.written {
			records = appendEffect(o, records, n.write(), n.next, now)
		}
	}
	return o, records
}

// appendEffect adds a write to o, and the version that it creates to records.
func appendEffect(o *op.Effects, records []mvcc.Record, w op.Write, r mvcc.Record, now op.Timestamp) []mvcc.Record {
	r.TS = now
	r.Editable = false // Later transactions read the record while it is in flight.
	if w.KeepRev {
		w.Value = nil
	}
	o.Writes = append(o.Writes, w)
	return append(records, r)
}

// readNames reads names into the working set.
func (a *atLeader) readNames(ctx context.Context, ids []op.Name) error {
	for _, id := range ids {
		n, err := a.read(ctx, id)
		if err != nil {
			return err
		}
		a.t.set.addName(n)
	}
	return a.t.set.checkLimits()
}

// readPages adds pages to the cache. Unlike on a snapshot, they are validated: a digest of
// the collection's key does not determine its pages.
func (a *atLeader) readPages(ctx context.Context, ids []op.Name) error {
	for _, id := range ids {
		n, err := a.read(ctx, id)
		if err != nil {
			return err
		}
		a.t.set.pages.reads++
		a.t.set.pages.put(id, n.record.Value)
	}
	return nil
}

// read reads a name and records the read for validation.
func (a *atLeader) read(ctx context.Context, id op.Name) (*name, error) {
	t, reads := a.t, &a.reads
	if len(reads.Versions)+len(reads.Digests) >= leaderNamesMax || t.set.bytes+t.set.cache.bytes+t.set.pages.bytes > t.c.o.BytesMax {
		return nil, errDeclined
	}
	r, inFlight, err := a.readCurrent(ctx, id, t.c.stringLimit(id, t.lazy))
	if err != nil {
		return nil, err
	}
	t.snap = max(t.snap, r.TS+1)
	n := &name{id: id, seen: op.ReadVersion{Name: id, TS: r.TS, Live: r.LiveAt(t.clock())}, record: mvcc.Record{Rev: r.Rev}}
	if n.seen.Live {
		n.record = r
		a.expiring = a.expiring || r.ExpireAt != 0
	}
	if inFlight {
		reads.Digests = append(reads.Digests, op.ReadDigest{Name: id, Digest: mvcc.Digest(id, n.record, n.seen.Live)})
	} else {
		reads.Versions = append(reads.Versions, n.seen)
	}
	return n, nil
}

// hasLeaseTimes reports whether the state machine and the leader add lease times to the records of a name's
// space. Other records can be read and written as they are.
func hasLeaseTimes(n op.Name) bool {
	return n.Space != op.SpaceKey && n.Space != op.SpaceSeq && n.Space != op.SpaceIdem
}

// readCurrent is Latch.Read, but waits for the transaction behind an intent. A read does not wait for a read intent, so
// it leaves the job to a path whose writes do.
func (a *atLeader) readCurrent(ctx context.Context, id op.Name, stringBytesMax uint32) (mvcc.Record, bool, error) {
	var awaited op.TxnID
	for {
		r, inFlight, err := a.latch.Read(ctx, id, stringBytesMax)
		if err == keyqueue.ErrKeyBusy {
			a.busy = id.Key
		}
		blocked, ok := err.(*mvcc.IntentError)
		if !ok {
			return r, inFlight, err
		}
		if blocked.Intent.Txn == awaited {
			return r, false, errDeclined
		}
		awaited = blocked.Intent.Txn
		if err := a.t.c.do(ctx, &op.Version{Name: id}).Err; err != nil {
			return r, false, err
		}
	}
}

// NeedTimestamps must be called before a read whose commit timestamp matters to the caller. Its
// error must end the attempt.
func (t *tx) NeedTimestamps() error {
	switch {
	case t.err != nil:
	case t.steps != nil && t.steps.writes > 0:
		t.err = errRunsAlone
	case t.leader != nil && !t.leader.applied:
		t.err = errNeedsApplied
	}
	return t.err
}

// LocalTime returns the transaction's estimate of the current timestamp, if it runs at the leader or
// consists of steps. Other commands wait for it then, so it should not ask the oracle.
func (t *tx) LocalTime() (now op.Timestamp, ok bool) {
	return t.clock(), t.leader != nil || t.steps != nil
}
