package coord

import (
	"context"
	"fmt"
	"time"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// tx is one attempt of a transaction: its snapshot, reads and pending writes. It is not safe for
// concurrent use.
type tx struct {
	c              *Coordinator
	start          op.Timestamp // transaction ID
	snap           op.Timestamp // snapshot timestamp S; start, unless a pessimistic transaction advances it
	began          time.Time
	beganAt        op.Timestamp      // the timestamp at that time
	leader         *atLeader         // nil unless the transaction runs at the leader
	inTurn         bool              // the transaction has turns on its keys; see turns.go
	rules          op.ClusterVersion // the cluster version when the transaction began
	primary        *op.Name          // nil means the first written name
	token          op.Timestamp      // timestamp of the last write to a lock or sequence, or 0
	locks          *lockSet          // nil unless pessimistic
	names          map[string]*name
	order          []*name // in order of first use
	scans          []op.ScannedRange
	earliestExpiry op.Timestamp // earliest expiry that a scan returned, or 0
	err            error        // first failure; later operations return it

	cache     valueCache
	pages     pageCache
	bytes     int         // approximate memory use, without the cache
	writes    int         // number of names written, without pages
	changes   uint64      // number of operations that have changed a key
	undoLog   []undoEntry // changes of the current step, oldest first
	stepStart readMark    // reads before the current step

	prewritten bool // intents may have been written
}

// name is an entry of the working set.
type name struct {
	id       op.Name
	seen     op.ReadVersion // version at S
	record   mvcc.Record    // that version if live, else only its revision
	expired  bool           // that version has expired; record has the revision of its deletion
	evicted  bool           // record lacks its value; see valueCache
	written  bool
	undoable bool        // the undo log of the current step has it
	next     mvcc.Record // pending write
	events   op.Events   // keyspace events of the pending write
}

// nameBytes is the approximate memory overhead of a name or a range.
const nameBytes = 256

func (c *Coordinator) begin(ctx context.Context) (*tx, error) {
	start, err := c.router.Now(ctx, 1)
	if err != nil {
		return nil, err
	}
	return c.newTx(start, time.Now()), nil
}

func (c *Coordinator) newTx(start op.Timestamp, began time.Time) *tx {
	return &tx{c: c, start: start, snap: start, began: began, beganAt: start, rules: c.router.Version().Get(), names: map[string]*name{}}
}

// clock estimates the current timestamp from the local clock.
func (t *tx) clock() op.Timestamp {
	return max(t.beganAt.Add(time.Since(t.began).Milliseconds()), t.snap)
}

// watch reports whether a name still has the watched version.
func (t *tx) watch(ctx context.Context, w op.ReadVersion) (bool, error) {
	n, err := t.touch(ctx, w.Name)
	if err != nil {
		return false, err
	}
	return n.seen.TS == w.TS && n.seen.Live == w.Live, nil
}

// Do runs operations in the transaction, in order.
func (t *tx) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	out := make([]op.Outcome, len(ops))
	if t.err == nil && len(ops) > 1 {
		t.err = t.touchAll(ctx, targets(ops))
	}
	resultBytes := 0
	for i, o := range ops {
		if t.err == nil {
			out[i].Result, out[i].Err = t.one(ctx, o)
			if resultBytes += op.ResultSize(&out[i].Result); out[i].Err == nil && resultBytes > t.c.o.WorkingBytesMax {
				out[i].Err = fmt.Errorf("%w: the transaction is too large (its replies exceed %d bytes)", errTooLarge, t.c.o.WorkingBytesMax)
			}
			t.err = out[i].Err
		} else {
			out[i].Err = t.err
		}
	}
	return out
}

func (t *tx) one(ctx context.Context, o op.Op) (op.Result, error) {
	if t.leader != nil {
		if err := t.admitAtLeader(o); err != nil {
			return op.Result{}, err
		}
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
	case *op.DeleteRange:
		return t.deleteRange(ctx, o)
	case *op.Version:
		return t.version(ctx, o)
	case *op.Get:
		if o.AtRev > 0 {
			return t.readHistory(ctx, o)
		}
	case *op.GetRaw:
		if o.AtRev > 0 {
			return t.readHistory(ctx, o)
		}
	case *op.History, *op.HistoryBefore:
		return t.readHistory(ctx, o)
	}
	// before now: it may wait for transactions whose tokens must be lower
	n, err := t.touch(ctx, o.Target())
	if err != nil {
		return op.Result{}, err
	}
	now, err := t.now(ctx, o)
	if err != nil {
		return op.Result{}, err
	}
	res, err := t.runRule(view{t, ctx, now, ignoresValue(o)}, n, o)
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
	res.Int = stored.Int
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

// now returns the timestamp for an operation. A write to a lock or sequence needs a fresh one, as
// its fencing token or creation time, and later reads must not be below that. For keys the
// timestamp is only the base of an expiry, so the local clock suffices.
func (t *tx) now(ctx context.Context, o op.Op) (op.Timestamp, error) {
	sp := o.Target().Space
	switch {
	case t.leader != nil: // The timestamps rise from one turn on a key to the next.
		t.snap = t.clock() + 1
		return t.snap, nil
	case sp != op.SpaceLock && sp != op.SpaceSeq:
		return t.clock(), nil
	case o.ReadOnly():
		return max(t.snap, t.token), nil
	}
	now, err := t.c.router.Now(ctx, 1)
	if err == nil {
		t.token = now
	}
	return now, err
}

func (t *tx) version(ctx context.Context, o *op.Version) (op.Result, error) {
	n, err := t.touch(ctx, o.Name)
	if err != nil {
		return op.Result{}, err
	}
	return op.Result{TS: n.seen.TS, Found: n.seen.Live, Rev: n.record.Rev}, nil
}

// readHistory reads the history or an old revision of a key from the snapshot; the transaction's
// own writes are not revisions yet. The key joins the read set, because a newer version would
// change the result.
func (t *tx) readHistory(ctx context.Context, o op.Op) (op.Result, error) {
	if _, err := t.touch(ctx, o.Target()); err != nil {
		return op.Result{}, err
	}
	return t.read(ctx, o)
}

func (t *tx) read(ctx context.Context, o op.Op) (op.Result, error) {
	if t.leader != nil {
		return op.Result{}, errDeclined
	}
	out := t.c.router.ReadAt(ctx, t.snap, []op.Op{o}, true)[0]
	return out.Result, out.Err
}

// readRange reads a range. A collected version implies a newer one, and so a conflict.
func (t *tx) readRange(ctx context.Context, o op.Op) (op.Result, error) {
	res, err := t.read(ctx, o)
	if err == nil && res.Status == op.Collected {
		err = ErrConflict
	}
	return res, err
}

// view is the mvcc.View of a transaction for one operation.
type view struct {
	t   *tx
	ctx context.Context
	now op.Timestamp
	// blind is set if the operation does not use the values that it reads.
	blind bool
}

// Now returns the operation's timestamp, which is the token of a lock that it acquires. Expiry is
// evaluated at the snapshot timestamp.
func (v view) Now() op.Timestamp { return v.now }

func (v view) Version() op.ClusterVersion { return v.t.rules }

func (v view) Get(id op.Name) (mvcc.Record, bool, error) {
	if id.Space == op.SpacePage {
		return v.getPage(id)
	}
	n, err := v.t.touch(v.ctx, id)
	if err != nil {
		return mvcc.Record{}, false, err
	}
	if n.written {
		if n.next.Deleted {
			return mvcc.Record{Rev: n.next.Rev}, false, nil
		}
		return n.next, true, nil
	}
	if n.evicted && !v.blind {
		r, err := v.t.reload(v.ctx, n)
		return r, err == nil, err
	}
	return n.record, n.seen.Live, nil
}

// Peek implements mvcc.Peeker.
func (v view) Peek(id op.Name) (mvcc.Record, bool, error) {
	if v.t.names[keyOf(id)] != nil {
		return v.Get(id)
	}
	res, err := v.t.readRange(v.ctx, &op.Version{Name: id, Full: true})
	return mvcc.Record{TS: res.TS, Rev: res.Rev, Type: mvcc.Type(res.Int), Value: res.Value}, res.Found, err
}

func (v view) Put(id op.Name, r mvcc.Record) (mvcc.Record, error) {
	if id.Space == op.SpacePage {
		return r, v.writePage(id, r)
	}
	n, err := v.t.touch(v.ctx, id)
	if err != nil {
		return mvcc.Record{}, err
	}
	r.TS, r.Rev, r.Deleted = v.t.start, n.record.Rev+1, false
	return r, v.t.write(n, r)
}

func (v view) PutExpiry(id op.Name, at op.Timestamp) error {
	r, live, err := v.Get(id)
	if err != nil || !live {
		return err
	}
	n, err := v.t.touch(v.ctx, id)
	if err != nil {
		return err
	}
	r.TS, r.ExpireAt = v.t.start, at
	return v.t.write(n, r)
}

func (v view) Delete(id op.Name) (uint64, error) {
	if id.Space == op.SpacePage {
		return 0, v.writePage(id, mvcc.Record{Deleted: true})
	}
	n, err := v.t.touch(v.ctx, id)
	if err != nil {
		return 0, err
	}
	if n.written && n.seen.TS == 0 && id.Space != op.SpaceKey {
		v.t.unwrite(n)
		return 0, nil
	}
	next := mvcc.Record{TS: v.t.start, Rev: n.record.Rev + 1, Deleted: true, Type: n.record.Type}
	return next.Rev, v.t.write(n, next)
}

// write returns the content of the name's intent.
func (n *name) write() op.Write {
	return op.Write{Name: n.id, Type: byte(n.next.Type), Value: n.next.Value, Deleted: n.next.Deleted, NoRev: n.next.NoRev,
		ExpireAt: n.next.ExpireAt, KeepRev: n.next.Rev == n.record.Rev, Lease: n.next.Lease, Events: n.events}
}

// expired reports whether something that the transaction read expires at or before the commit
// timestamp.
func (t *tx) expired(commit op.Timestamp) bool {
	if t.earliestExpiry > 0 && t.earliestExpiry <= commit {
		return true
	}
	for _, n := range t.order {
		if n.seen.Live && n.record.ExpireAt > 0 && n.record.ExpireAt <= commit {
			return true
		}
	}
	return false
}
