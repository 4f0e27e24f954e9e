package fsm

import (
	"errors"
	"sync/atomic"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/internal/state/datatypes"
	"kahuna/internal/state/hashes"
	"kahuna/internal/state/keys"
	"kahuna/internal/state/leases"
	"kahuna/internal/state/streams"
	"kahuna/internal/storage"
	"kahuna/locks"
	"kahuna/mvcc"
	"kahuna/sequencer"
	"kahuna/txn/participant"
)

// applier executes log entries against a storage batch. It holds the state that only the apply
// goroutine uses; Machine commits the batch and publishes the outcome.
type applier struct {
	id    uint32
	cache *recordCache
	// freed counts the bytes that deletions, GC and clearing have freed in Badger. Any goroutine may read it.
	freed atomic.Int64
	// grown is the part of the values' recent growth that later overwrites have not undone; see countFreed.
	grown int
	// newest is the last timestamp of the latest operation that has begun. Any goroutine may read it.
	newest     atomic.Uint64
	mergeLocks mergeLocks
	dedup      dedupTable
	work       mvcc.Working
	budget     collection.Budget   // of the entry being applied
	budgeted   collection.Budgeted // reused by runBudgeted

	entry        *LogEntry         // the entry being applied
	entryVersion op.ClusterVersion // its version, or op.V1 if it is from another term
	cause        op.Op             // the operation being applied
	began        op.Timestamp      // its first timestamp
	origin       *op.Origin        // of the latest change
	rewrites     []mvcc.Rewrite    // of the operation, if assertions are on

	effects
}

// effects is what the storage batch under construction does besides its writes.
type effects struct {
	next    State // the partition's record after the batch
	changes []mvcc.Change
	// metaChanged is set if the batch may change metadata entries.
	metaChanged bool
	// rangeChanged is set if the batch changes the range, or freezes or unfreezes it.
	rangeChanged bool
	children     []uint32 // the partitions that the batch splits off
	subsumed     []uint32 // the partitions that the batch subsumes
	// finalRequests has the deduplication tables of those partitions.
	finalRequests []*FinalRequests
	// flushed is set if the batch begins a flush.
	flushed bool
	// checksumWanted is set if the last entry contains a Checksum, which ends the batch.
	checksumWanted bool
}

func (a *applier) applyEntry(b *storage.Batch, le LogEntry) ([]op.Result, error) {
	e, err := DecodeEntry(le.Data)
	if err != nil {
		return nil, err
	}
	var total int
	for _, u := range e.Batches {
		total += len(u)
	}
	done := 0
	results := make([]op.Result, 0, total)
	a.entry, a.budget = &le, collection.Budget{}
	own := a.entryBatch(b)
	ts := e.First
	a.work.SetVersion(a.next.Version)
	a.entryVersion = op.V1
	if e.Term == le.Term {
		a.entryVersion = e.Version
		a.upgradeToEntry(ts)
		a.next.advanceLeaseClock(&e)
	}
	for len(e.Batches) > 0 {
		n, requestID := 1, (*RequestID)(nil)
		if len(e.RequestIDs) > 0 && e.RequestIDs[0].First == done {
			requestID, e.RequestIDs = &e.RequestIDs[0], e.RequestIDs[1:]
			n = requestID.Batches
		}
		results, ts, err = a.applyBatches(own, e.Batches[:n], requestID, e.Term != le.Term, ts, results)
		if err != nil {
			return nil, err
		}
		e.Batches, done = e.Batches[n:], done+n
	}
	if e.Term == le.Term && total > 0 && a.next.Frozen.By == 0 {
		a.next.Last = max(a.next.Last, ts-1)
	}
	return results, nil
}

// applyBatches applies the request batches that share a request id, or a single batch without one,
// and appends their results. It returns the next unused timestamp.
func (a *applier) applyBatches(
	b *entryBatch, batches []RequestBatch, requestID *RequestID, staleTerm bool, ts op.Timestamp, results []op.Result,
) ([]op.Result, op.Timestamp, error) {
	before := len(results)
	if requestID != nil {
		count, after := 0, ts
		for _, u := range batches {
			count += len(u)
			for _, o := range u {
				after += op.Timestamp(op.Timestamps(o))
			}
		}
		if known, is, err := a.dedup.lookup(b, requestID, count); err != nil || is {
			return append(results, known...), after, err
		}
	}
	for _, u := range batches {
		rejected := staleTerm
		for _, o := range u {
			r := op.Result{Status: op.Again}
			next := ts + op.Timestamp(op.Timestamps(o))
			if !rejected {
				a.newest.Store(uint64(next - 1))
				var err error
				r, err = a.apply(b, o, ts)
				if err != nil {
					return nil, 0, err
				}
				rejected = r.Status.Retryable()
			}
			results = append(results, r)
			ts = next
		}
	}
	if requestID != nil {
		a.dedup.record(b, requestID, results[before:])
	}
	return results, ts, nil
}

// recordChange updates the live key counts and keeps the change for the observer.
func (a *applier) recordChange(c mvcc.Change) {
	if c.WasLive && a.next.Version >= op.V3 {
		a.countFreed(&c)
	}
	if c.Name.Space == op.SpacePage {
		return // the change of the collection's key stands for its pages
	}
	switch {
	case c.WasLive && c.Record.Deleted:
		a.next.countLive(c.Name, -1)
	case !c.WasLive && !c.Record.Deleted:
		a.next.countLive(c.Name, 1)
	}
	a.next.Flushes.countChange(&c)
	c.Cause = a.cause.Kind()
	c.Origin = a.currentOrigin()
	if c.Record.Type.IsCollection() && op.Is(a.cause, op.Paged) {
		c.Event, _ = op.EventOf(a.cause)
	}
	a.changes = append(a.changes, c)
}

// currentOrigin returns the origin of the changes of the entry being applied.
func (a *applier) currentOrigin() *op.Origin {
	if s := &a.next; a.origin == nil || a.origin.Epoch != s.Epoch || a.origin.Term != a.entry.Term {
		a.origin = op.NewOrigin(s.From, s.To, s.Epoch, a.entry.Term)
	}
	return a.origin
}

func (a *applier) countIntents(n int) { a.next.Intents += int64(n) }

// apply applies one operation of the log at a timestamp.
func (a *applier) apply(b *entryBatch, o op.Op, ts op.Timestamp) (op.Result, error) {
	a.upgradeToEntry(ts) // An Unfreeze may have preceded o in the entry.
	if !owns(a.id, &a.next, o) {
		return op.Result{Status: op.Moved}, nil
	}
	b.writer.Version, b.writer.Safe = a.next.Version, a.next.Safe
	before := len(a.changes)
	a.budget.BeginOperation()
	r, err := b.bounded(a.execute(b, o, ts))
	if errors.Is(err, collection.ErrOverBudget) {
		r, err = op.Result{Status: a.overBudget(o)}, nil
	}
	if errors.Is(err, locks.ErrBarred) {
		r, err = op.Result{Status: op.Barred, TS: ts}, nil
	}
	if err == nil {
		err = leases.Count(b.writer, a.changes[before:])
	}
	if invariants.Enabled {
		a.assertAnnounced(o)
	}
	b.resultBytes += op.ResultSize(&r)
	return outcome(r, err)
}

// outcome converts the errors that describe how an operation ended to a status. Any other error is
// fatal.
func outcome(r op.Result, err error) (op.Result, error) {
	intent, blocked := errors.AsType[*mvcc.IntentError](err)
	switch {
	case err == nil:
		return r, nil
	case blocked:
		return op.Result{Status: op.Blocked, Intent: &intent.Intent}, nil
	case errors.Is(err, mvcc.ErrOrder):
		return op.Result{Status: op.Again}, nil
	case errors.Is(err, mvcc.ErrCollected):
		return op.Result{Status: op.Collected}, nil
	}
	return op.Result{}, err
}

func (a *applier) execute(b *entryBatch, o op.Op, ts op.Timestamp) (op.Result, error) {
	a.cause, a.began = o, ts
	w := b.writer
	switch o := o.(type) {
	case *op.Multi:
		return a.multi(b, o, ts)
	case *op.Effects:
		return a.applyEffects(b, o, ts)
	case *op.CancelRequest:
		return a.cancelRequest(b, o)
	case *op.Reject:
		return op.Result{Status: o.Status}, nil
	case *op.Prepare:
		return a.prepare(b, o, ts)
	case *op.CommitMulti:
		return a.commitMulti(b, o, ts)
	case *op.LeaseEnd:
		return a.endLease(b, o, ts)
	case *op.Prewrite:
		return a.prewrite(w, o, o.Txn, ts)
	case *op.PrewriteSince:
		return a.prewrite(w, &o.Prewrite, o.Snapshot, ts)
	case *op.CommitRecord:
		return participant.CommitRecord(w, ts, o)
	case *op.DecideTxn:
		return participant.Decide(w, o)
	case *op.PushTxn:
		return participant.Push(w, ts, o)
	case *op.ExtendTxn:
		return participant.Extend(w, ts, o)
	case *op.Resolve:
		return participant.Resolve(w, o)
	case *op.DeleteRecord:
		return participant.DeleteRecord(b, o)
	case *op.DeleteOldRecords:
		return participant.DeleteOldRecords(w, o)
	case *op.DeleteRange:
		return a.deleteRange(w, o, ts)
	case *op.BeginFlush:
		return a.beginFlush(b, o, ts)
	case *op.EndFlush:
		return a.endFlush(o), nil
	case *op.DeleteExpired:
		return a.deleteExpired(w, o, ts)
	case *op.Import:
		return a.importRow(w, o, ts)
	case *op.SafePoint:
		return a.safePoint(b, o, ts), nil
	case *op.Split:
		return a.split(b, o)
	case *op.Recount:
		return a.recount(o), nil
	case *op.Fence:
		return a.fence(o), nil
	case *op.Checksum:
		return a.checksum(), nil
	case *op.Freeze:
		return a.freeze(o), nil
	case *op.Unfreeze:
		return a.unfreeze(o), nil
	case *op.Merge:
		return a.merge(b, o, ts)
	case *op.Collect:
		return a.collect(b, o, nil)
	case *op.CollectFrom:
		return a.collect(b, &o.Collect, o.Sub)
	case *op.TimestampBound:
		return raiseTimestampBound(b, o)
	case *op.MetaPut:
		a.metaChanged = true
		return metaPut(b, o)
	}
	return a.executeRule(b, o, ts)
}

// executeRule runs a read, or a rule on the working set.
func (a *applier) executeRule(b *entryBatch, o op.Op, ts op.Timestamp) (op.Result, error) {
	if o.ReadOnly() && !op.Is(o, op.Substring) {
		r, err := a.read(b, o, ts)
		if err != nil {
			return r, err
		}
		return r, b.checkResultRoom(op.ResultSize(&r))
	}
	a.work.Reset(b, ts)
	r, err := a.run(o)
	if a.oversized(o, &r, err) {
		return op.Result{Status: op.Oversized}, nil
	}
	if err != nil {
		return r, err
	}
	if err := b.checkResultRoom(op.ResultSize(&r)); err != nil {
		return r, err
	}
	if extra := op.ExtraEvent(o, &r); extra.Name != "" {
		a.work.AddEvents(o, extra, 0)
	}
	return r, a.work.Flush(b.writer)
}

func (a *applier) prewrite(w mvcc.Writer, o *op.Prewrite, snapshot, ts op.Timestamp) (op.Result, error) {
	if snapshot < a.next.Safe {
		return op.Result{Status: op.Collected}, nil // a conflicting version may have been collected
	}
	if err := a.startPrewrittenLeases(o, ts); err != nil {
		return op.Result{}, err
	}
	res, err := participant.Prewrite(w, ts, o, snapshot)
	if res.Status == op.Conflict && a.next.Version < op.V7 { // The deduplication table stores the result.
		res.SetContention(op.Contention{})
	}
	return res, err
}

// ruleSets holds the Run functions of the rule packages. The first that handles an operation decides.
var ruleSets = [...]func(mvcc.View, op.Op) (op.Result, bool, error){
	runOnAnyType, keys.Run, locks.Run, hashes.Run, datatypes.Run, streams.Run, sequencer.Run, leases.Run,
}

// runOn runs an operation on a key, collection, lock or sequence against a View.
func runOn(v mvcc.View, o op.Op) (op.Result, error) {
	for _, run := range ruleSets {
		res, handled, err := run(v, o)
		if handled {
			return res, err
		}
	}
	return op.Result{Status: op.Unsupported}, nil
}

// RunOn runs an operation on a transaction's working set. Errors such as an intent in the way
// become statuses in the result.
func RunOn(v mvcc.View, o op.Op) (op.Result, error) { return outcome(runOn(v, o)) }

func (a *applier) deleteExpired(w mvcc.Writer, o *op.DeleteExpired, ts op.Timestamp) (op.Result, error) {
	a.work.Reset(w.Batch, ts)
	done, err := a.work.DeleteExpired(o.Name, o.TS)
	if err != nil {
		return op.Result{}, err
	}
	if !done {
		moved, err := w.MoveExpiryEntry(o.Name, ts)
		return op.Result{Found: moved}, err
	}
	return op.Result{Done: true}, a.work.Flush(w)
}

// deleteBytesMax limits the writes of one DeleteRange.
const deleteBytesMax = 1 << 20

// deleteRange deletes the first keys of a range, and at least one.
func (a *applier) deleteRange(w mvcc.Writer, o *op.DeleteRange, ts op.Timestamp) (op.Result, error) {
	a.work.Reset(w.Batch, ts)
	var res op.Result
	limit, bytes := max(int64(o.Limit), 1), 0
	err := mvcc.NewAt(w.Batch, ts).Scan(o.Space, o.From, o.To, func(n op.Name, r mvcc.Record) (bool, error) {
		if r.TS > o.UpTo {
			return true, nil
		}
		n = n.Clone()
		if res.Count() >= limit || bytes >= deleteBytesMax {
			res.Next = &op.Position{Slot: n.Slot(), Name: n.Key}
			return false, nil
		}
		res.AddCount(1)
		bytes += 4*(len(n.Key)+len(n.Sub)+mvcc.RowBytes) + len(r.Value)
		_, err := a.work.Delete(n)
		return true, err
	})
	if err != nil {
		return op.Result{}, err
	}
	res.Done = true
	return res, a.work.Flush(w)
}
