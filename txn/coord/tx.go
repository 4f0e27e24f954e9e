package coord

import (
	"cmp"
	"context"
	"slices"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/txn/commit"
)

// tx is one attempt of a transaction: its snapshot, reads and pending writes. It is not safe for
// concurrent use.
type tx struct {
	c       *Coordinator
	start   op.Timestamp // transaction ID
	snap    op.Timestamp // snapshot timestamp S; start, unless a pessimistic transaction advances it
	began   time.Time
	beganAt op.Timestamp      // the timestamp at that time
	rules   op.ClusterVersion // the cluster version when the transaction began
	set     workingSet
	leader  *atLeader    // nil unless the transaction runs at the leader
	steps   *stepLog     // nil unless the transaction consists of steps
	locks   *lockSet     // nil unless pessimistic
	token   op.Timestamp // timestamp of the last write to a lock or sequence, or 0
	changes uint64       // number of operations that have changed a key
	err     error        // first failure; later operations return it

	// resultBytesMax limits the results of one call of Do. It is 0 for a read outside a transaction.
	resultBytesMax int
	// lazy is set if no operation in the current call of Do needs the value of its key.
	lazy bool

	// newHolds are the locks to which an interactive transaction has added a holder.
	newHolds [][]byte
	// defersHolds lets the commit check IFHELD as a condition, and holds has these conditions; see deferHold.
	defersHolds bool
	holds       map[heldLock]*op.LockHeld
	// locked has the names, by keyOf, that a step must not write because of their pessimistic locks.
	locked map[string]bool

	interactive bool // the record is at op.TxnPrimary instead of the first written name
	unvalidated bool // the reads do not belong to a snapshot yet; see prefetch.go
	protects    bool // the commit may protect the reads with read intents
	// avoidsContention makes a read of a contended key fail with errContendedKey, and sets contendedKeys.
	avoidsContention bool
	contendedKeys    [][]byte
	prefetchTime     time.Duration // spent on reading names in advance
	// excludedEvents selects the keyspace events that a step must not cause; see Batch.Events.
	excludedEvents op.EventFilter

	readIntents bool            // the commit has sent intents for names that were only read
	resolved    <-chan struct{} // closed when the intents are resolved; nil if no commit has sent any
}

func (c *Coordinator) begin(ctx context.Context) (*tx, error) {
	start, err := c.router.Now(ctx, 1)
	if err != nil {
		return nil, err
	}
	return c.newTx(start, time.Now()), nil
}

func (c *Coordinator) newTx(start op.Timestamp, began time.Time) *tx {
	return &tx{c: c, start: start, snap: start, began: began, beganAt: start, rules: c.router.Version().Get(), set: newWorkingSet(&c.o)}
}

// clock estimates the current timestamp from the local clock.
func (t *tx) clock() op.Timestamp {
	return max(t.beganAt.Add(time.Since(t.began).Milliseconds()), t.snap)
}

// Do runs operations in the transaction, in order.
func (t *tx) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	out := make([]op.Outcome, len(ops))
	t.lazy = !slices.ContainsFunc(ops, func(o op.Op) bool { return !ignoresValue(o) })
	if t.err == nil && t.interactive && t.locks == nil {
		t.prefetchAttachments(ctx, ops)
	}
	if t.err == nil && len(ops) > 1 {
		t.err = t.touchAll(ctx, t.targets(ops))
	}
	t.resultBytesMax = t.resultLimit(ops)
	resultBytes := 0
	for i, o := range ops {
		if t.err == nil {
			out[i].Result, t.err = t.one(ctx, o)
			resultBytes += op.ResultSize(&out[i].Result)
		}
		if t.bufferFull() {
			t.err = t.flush(ctx)
		}
		if t.err == nil {
			t.err = t.reserve(ctx, t.set.bytes+t.set.pages.buffer.Bytes())
		}
		if t.err == nil && resultBytes > t.resultBytesMax {
			t.err = t.resultsTooLarge()
		}
		out[i].Err = t.err
	}
	return out
}

// admit returns an error if an operation cannot run at the leader or as a step, and t does.
func (t *tx) admit(o op.Op) error {
	switch {
	case t.leader == nil && t.steps == nil:
		return nil
	case needsTimestamps(o):
		return t.NeedTimestamps()
	case op.Is(o, op.Standalone), hasLeaseTimes(o.Target()) && !t.takesPrecondition(o):
		return t.needOwnSnapshot()
	case t.leader != nil && op.Size(o) > t.c.o.BytesMax:
		return errDeclined
	}
	return nil
}

// needOwnSnapshot returns the error that ends a step or an attempt at the leader, and nil for any other attempt.
func (t *tx) needOwnSnapshot() error {
	switch {
	case t.steps != nil:
		return errRunsAlone
	case t.leader != nil:
		return errDeclined
	}
	return nil
}

// needsTimestamps reports whether the result of an operation depends on the commit timestamp of its key.
func needsTimestamps(o op.Op) bool {
	switch o := o.(type) {
	case *op.Version:
		return true
	case *op.Set:
		return o.Cond == op.IfTimestamp
	case *op.Delete:
		return o.Cond == op.IfTimestamp
	}
	return false
}

func (t *tx) one(ctx context.Context, o op.Op) (op.Result, error) {
	if err := t.admit(o); err != nil {
		return op.Result{}, err
	}
	switch o := o.(type) {
	case *op.Scan:
		return t.scan(ctx, o)
	case *op.LeaseNames:
		return t.leaseNames(ctx, o)
	case *op.Count:
		return t.count(ctx, o, 0)
	case *op.CountDatabase:
		return t.count(ctx, &o.Count, o.DB)
	case *op.LockHeld, *op.LeaseAttach:
		if t.steps != nil {
			return t.checkInStep(ctx, o)
		}
		if op.IsAssertion(o) {
			return t.assert(ctx, o.(*op.LockHeld))
		}
		if held, decided, err := t.deferHold(ctx, o); decided || err != nil {
			return op.Result{Done: held}, err
		}
	case *op.Restore: // The pages that it reads are not part of a reply, and the cache is bounded.
		ctx = router.WithMeter(ctx, nil)
	}
	// before now: it may wait for transactions whose tokens must be lower
	n, err := t.touch(ctx, o.Target())
	if err != nil {
		return op.Result{}, err
	}
	if o.Kind() == op.KindVersion {
		return op.Result{TS: n.seen.TS, Found: n.seen.Live, Rev: n.record.Rev}, nil
	}
	if readsHistory(o) {
		return t.read(ctx, o)
	}
	if attach, ok := o.(*op.LeaseAttach); ok {
		o, err = t.countAhead(ctx, attach)
	} else {
		o, err = t.behindWaiters(ctx, o)
	}
	if err != nil {
		return op.Result{}, err
	}
	now, err := t.now(ctx, o)
	if err != nil {
		return op.Result{}, err
	}
	res, err := t.runRule(view{t, ctx, now, ignoresValue(o)}, n, o)
	t.set.pages.result = pendingResult{}
	t.noteNewHold(o, &res)
	if err == nil && o.Kind() == op.KindLockInfo && res.Lock != nil {
		err = t.completeLockInfo(ctx, o, &res)
	}
	return res, err
}

// completeLockInfo adds what only the lock's leader knows to the result of a LockInfo: the number of
// waiters and the remaining time of each hold. A hold that this transaction has granted or extended
// keeps its full time, which starts at the commit.
func (t *tx) completeLockInfo(ctx context.Context, o op.Op, res *op.Result) error {
	stored, err := t.read(ctx, o)
	if err != nil || stored.Lock == nil {
		return err
	}
	res.SetWaiters(stored.Waiters())
	byOwner := make(map[string]op.Hold, len(stored.Lock.Holds))
	for _, h := range stored.Lock.Holds {
		byOwner[string(h.Owner)] = h
	}
	for i := range res.Lock.Holds {
		h := &res.Lock.Holds[i]
		if s := byOwner[string(h.Owner)]; s.Granted == h.Granted {
			h.TTLMilli = s.TTLMilli
		}
	}
	return nil
}

// now returns the timestamp for an operation. A write to a lock needs a fresh one as its fencing token, a new
// sequence as its creation time, and later reads must not be below that. Otherwise the timestamp is only the
// base of an expiry, so the local clock suffices.
func (t *tx) now(ctx context.Context, o op.Op) (op.Timestamp, error) {
	sp := o.Target().Space
	switch {
	case t.leader != nil: // The timestamps rise from one holder of a latch to the next.
		t.snap = t.clock() + 1
		return t.snap, nil
	case sp != op.SpaceLock && sp != op.SpaceSeq:
		return t.clock(), nil
	case o.ReadOnly():
		return max(t.snap, t.token), nil
	case o.Kind() == op.KindSeqNext && t.set.find(o.Target()).live():
		return t.clock(), nil
	}
	now, err := t.c.router.Now(ctx, 1)
	if err == nil {
		t.token = now
	}
	return now, err
}

// readsHistory reports whether an operation reads the history or an old revision of a key. It runs on
// the snapshot; the transaction's own writes are not revisions yet. The key joins the read set, because
// a newer version would change the result.
func readsHistory(o op.Op) bool {
	switch o := o.(type) {
	case *op.Get:
		return o.AtRev > 0
	case *op.GetRaw:
		return o.AtRev > 0
	case *op.History, *op.HistoryBefore:
		return true
	}
	return false
}

func (t *tx) read(ctx context.Context, o op.Op) (op.Result, error) {
	if t.leader != nil {
		return op.Result{}, errDeclined
	}
	if err := t.takeSnapshot(ctx); err != nil {
		return op.Result{}, err
	}
	out := t.readAt(ctx, t.snap, []op.Op{o})[0]
	return out.Result, out.Err
}

// readAt sends reads. Those of a step are limited in number, and wait no longer than its reads in advance.
func (t *tx) readAt(ctx context.Context, at op.Timestamp, ops []op.Op) []op.Outcome {
	if t.steps == nil {
		return t.c.router.ReadAt(ctx, at, ops, true)
	}
	t.steps.requests++
	if t.steps.requests > stepRequestsMax {
		return slices.Repeat([]op.Outcome{{Err: errRunsAlone}}, len(ops))
	}
	ctx, cancel := context.WithTimeout(ctx, t.c.paced(prefetchTimeout))
	defer cancel()
	return t.c.router.ReadAt(ctx, at, ops, true)
}

// readRange reads a range. A collected version implies a newer one, and so a conflict.
func (t *tx) readRange(ctx context.Context, o op.Op) (op.Result, error) {
	res, err := t.read(ctx, o)
	if err == nil && res.Status == op.Collected {
		err = commit.Conflict(commit.Changed)
	}
	return res, err
}

// touch returns a name's entry in the working set, and reads it from the snapshot on first use.
func (t *tx) touch(ctx context.Context, id op.Name) (*name, error) {
	if n := t.set.find(id); n != nil {
		return n, nil
	}
	if err := t.readNames(ctx, []op.Name{id}); err != nil {
		return nil, err
	}
	return t.set.find(id), nil
}

// targets returns the names that the operations will add to the working set, where these are known in advance.
func (t *tx) targets(ops []op.Op) (ids []op.Name) {
	for _, o := range ops {
		deferred := t.defersHolds && o.Kind() == op.KindLockHeld || op.IsAssertion(o)
		if id := o.Target(); len(id.Key) > 0 && !deferred {
			ids = append(ids, id)
		}
	}
	return ids
}

// readBatchSize is how many names are read between checks of the memory limit. Each may have a
// value of the maximum size.
const readBatchSize = 128

// touchAll reads the names that are not in the working set yet.
func (t *tx) touchAll(ctx context.Context, ids []op.Name) error {
	for fresh := range slices.Chunk(t.set.unread(ids), readBatchSize) {
		if err := t.readNames(ctx, fresh); err != nil {
			return err
		}
	}
	return nil
}

// readNames reads names into the working set with one request.
func (t *tx) readNames(ctx context.Context, fresh []op.Name) error {
	if t.leader != nil {
		return t.leader.readNames(ctx, fresh)
	}
	if t.avoidsContention {
		t.contendedKeys = t.c.contended.Among(nameKeys(fresh))
		if t.c.hint(len(t.contendedKeys) > 0) {
			return errContendedKey
		}
	}
	fresh, err := t.usePrefetched(fresh)
	if err != nil || len(fresh) == 0 {
		return cmp.Or(err, t.set.checkLimits())
	}
	at, err := t.locks.lockNames(ctx, fresh, t.snap)
	if err != nil {
		return err
	}
	if t.unvalidated {
		at = mvcc.Latest
	}
	out, err := t.readVersions(ctx, at, fresh)
	if err != nil {
		return err
	}
	if !t.unvalidated && slices.ContainsFunc(out, func(o op.Outcome) bool { return changedSince(&o, t.snap) }) {
		if err := t.advanceSnapshot(ctx, at); err != nil {
			return err
		}
	}
	for i := range out {
		t.add(fresh[i], &out[i])
		// A NOREV value may be gone by the time it is needed, and only a Job can start again unnoticed.
		if noRev := out[i].Done; t.interactive && noRev && out[i].Key().OmittedBytes > 0 {
			if _, err := t.reload(ctx, t.set.find(fresh[i])); err != nil {
				return err
			}
		}
	}
	return t.set.checkLimits()
}

func (c *Coordinator) versionReads(ids []op.Name, lazy bool) []op.Op {
	ops := make([]op.Op, len(ids))
	for i, id := range ids {
		ops[i] = &op.Version{Name: id, Full: true, StringBytesMax: c.stringLimit(id, lazy)}
	}
	return ops
}

// readVersions reads the records of names at a timestamp.
func (t *tx) readVersions(ctx context.Context, at op.Timestamp, ids []op.Name) ([]op.Outcome, error) {
	out := t.readAt(ctx, at, t.c.versionReads(ids, t.lazy))
	for i := range out {
		if out[i].Err != nil {
			return nil, out[i].Err
		}
		if out[i].Status == op.Collected {
			return nil, commit.Conflict(commit.Changed, ids[i]) // a newer version has replaced a NOREV one
		}
	}
	return out, nil
}

// versionChecks returns the reads whose results checkVersion compares with the versions seen.
func versionChecks(seen []op.ReadVersion) []op.Op {
	ops := make([]op.Op, len(seen))
	for i := range seen {
		ops[i] = &op.Version{Name: seen[i].Name}
	}
	return ops
}

// checkVersion returns ErrConflict unless the result of an op.Version is the version seen.
func checkVersion(seen op.ReadVersion, r *op.Result) error {
	if r.Status != op.OK || r.TS != seen.TS || r.Found != seen.Live {
		return ErrConflict
	}
	return nil
}
