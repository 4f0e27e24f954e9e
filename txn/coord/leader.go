package coord

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// A transaction on keys of one partition runs at the partition's leader. It waits for its turn on
// the keys, reads the leader's state including the writes in flight, queues its writes for the log
// as an op.Effects, and passes the turn on without waiting for the log. Applying the effects
// validates every read, and the transaction takes effect at that entry's timestamp.

var (
	// errDeclined means that a transaction needs a snapshot and a two-phase commit: it uses another
	// partition, a lock, a range or the history, or it is too large. Nothing was changed.
	errDeclined = errors.New("the transaction cannot run at the leader")
	// errUnsettled means that a transaction needs the timestamp of a write that is in flight.
	errUnsettled = errors.New("the transaction needs the timestamps of writes in flight")
)

// leaderNamesMax is the most names that a transaction at the leader may read. It keeps large read
// sets out of the log.
const leaderNamesMax = 4096

// atLeader is the state of a tx that runs at the leader.
type atLeader struct {
	turn    *keyqueue.Latch
	settled bool       // no write is in flight on the turn's keys
	busy    []byte     // the key for which Latch.Read returned ErrKeyBusy
	reads   op.Effects // what the transaction has read
}

// runsAtLeader reports whether a transaction on the keys should be tried at their leader.
func (c *Coordinator) runsAtLeader(keys [][]byte) bool {
	if c.o.Shipper == nil || len(keys) == 0 || len(keys) > leaderNamesMax {
		return false
	}
	id := c.router.Partition(op.Key(keys[0]))
	return !slices.ContainsFunc(keys[1:], func(key []byte) bool { return c.router.Partition(op.Key(key)) != id })
}

// runAtLeader runs a Job at the leader of its keys, which may be this node.
func (c *Coordinator) runAtLeader(ctx context.Context, j *Job, keys [][]byte) (out Outcome, err error) {
	var local *leaderRun
	res, err := c.o.Shipper.Run(ctx, keys[0], func(replica *partition.Replica) (op.Result, error) {
		local = &leaderRun{c: c, replica: replica, job: j, keys: keys}
		return local.run(ctx)
	}, func() []byte {
		local = nil
		return encodeJob(j, keys)
	})
	switch {
	case err != nil:
		return out, err
	case res.Status != op.OK:
		return out, errDeclined
	case local != nil:
		return Outcome{Done: res.Done && local.failure == nil}, local.failure
	}
	return Outcome{Done: res.Done, Reply: res.Value}, nil
}

// leaderRun runs a Job on a local replica.
type leaderRun struct {
	c       *Coordinator
	replica *partition.Replica
	job     *Job
	keys    [][]byte
	request op.RequestID // zero unless the job was shipped
	reply   []byte       // of a shipped job, set by its Run
	settled bool
	retried bool
	failure error // the error of the last Job.Run
}

// recordedReplyBytes is the size of the largest reply that is recorded with a shipped transaction.
const recordedReplyBytes = 1 << 10

// run makes attempts until one is valid. The result is Done unless a watch failed. Its status is
// op.Unsupported if the transaction cannot run here.
func (l *leaderRun) run(ctx context.Context) (op.Result, error) {
	l.settled = len(l.job.Watches) > 0
	for until := time.Now().Add(l.c.o.Retry); ; l.retried = true {
		res, err := l.attempt(ctx)
		switch {
		case err == errDeclined || res.Status == op.TooLarge || res.Status == op.Oversized:
			return op.Result{Status: op.Unsupported}, nil
		case err == errUnsettled || errors.Is(err, partition.ErrQueueFull) && !l.settled:
			l.settled = true
		case err == keyqueue.ErrKeyBusy:
		case err != ErrConflict:
			return res, err
		case l.retried && time.Now().After(until):
			return op.Result{Status: op.Again}, nil
		}
	}
}

func (l *leaderRun) attempt(ctx context.Context) (op.Result, error) {
	start, began, err := l.c.recentID(ctx)
	if err != nil {
		return op.Result{}, errors.Join(partition.ErrNoTimestamp, err)
	}
	turn, err := l.replica.Latches().Acquire(ctx, l.keys, l.settled)
	if err != nil {
		return op.Result{}, err
	}
	defer turn.Release()
	if l.retried { // The last attempt may have misjudged an expiry.
		if start, err = l.c.router.Now(ctx, 1); err != nil {
			return op.Result{}, errors.Join(partition.ErrNoTimestamp, err)
		}
		began = time.Now()
	}
	l.reply = nil // A watch can end the attempt before Job.Run.
	t := l.c.newTx(start, began)
	t.leader = &atLeader{turn: turn, settled: l.settled}
	done, failure := t.run(ctx, l.job)
	if err := l.interruption(t); err != nil {
		return op.Result{}, err
	}
	if l.failure = failure; errors.Is(failure, ErrConflict) {
		return op.Result{}, errDeclined
	}
	o, records := t.effects(done)
	if len(records) > 0 {
		if o.Request = l.request; len(l.reply) <= recordedReplyBytes {
			o.Reply = l.reply
		}
	}
	if op.Size(o) > l.c.o.BytesMax {
		return op.Result{}, errDeclined
	}
	res, err := l.commit(ctx, turn, o, records)
	res.Done = done || failure != nil
	return res, err
}

// interruption returns the reason why an attempt was interrupted, unless the job caused it.
func (l *leaderRun) interruption(t *tx) error {
	switch {
	case t.err == keyqueue.ErrKeyBusy:
		if l.keys = append(slices.Concat(l.keys, t.keys()), t.leader.busy); len(l.keys) > 2*leaderNamesMax {
			return errDeclined
		}
		return t.err
	case t.err == keyqueue.ErrOtherPartition, errors.Is(t.err, mvcc.ErrNoRoom), errors.Is(t.err, mvcc.ErrDamaged):
		return errDeclined
	case t.err == errDeclined, t.err == errUnsettled, t.err == partition.ErrNotLeader, t.err == partition.ErrStopped:
		return t.err
	}
	return nil
}

// commit validates the reads of an attempt and applies its writes. It returns ErrConflict if the
// attempt must be repeated. An attempt that failed is validated too, because its error may reveal
// what it has read.
func (l *leaderRun) commit(ctx context.Context, turn *keyqueue.Latch, o *op.Effects, records []mvcc.Record) (op.Result, error) {
	if len(o.Digests) == 0 && (len(o.Versions) == 0 || len(o.Writes) == 0 && !l.retried) {
		turn.Release()
		return op.Result{}, l.validate(ctx, o.Versions)
	}
	res, err := l.c.o.Shipper.Commit(ctx, turn, o, records)
	switch {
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

// validate checks with a linearizable read that the versions are current. That needs no log entry.
func (l *leaderRun) validate(ctx context.Context, seen []op.ReadVersion) error {
	if len(seen) == 0 {
		return nil
	}
	ops := make([]op.Op, len(seen))
	for i := range seen {
		ops[i] = &op.Version{Name: seen[i].Name}
	}
	ctx, cancel := context.WithTimeout(ctx, l.c.o.Retry)
	defer cancel()
	results, err := l.replica.Read(ctx, mvcc.Latest, ops)
	if err != nil {
		return errors.Join(partition.ErrNotLeader, ctx.Err())
	}
	for i, r := range results {
		if r.Status != op.OK || r.TS != seen[i].TS || r.Found != seen[i].Live {
			return ErrConflict
		}
	}
	return nil
}

// effects returns the reads of the transaction and, if it commits, its writes together with the
// versions that they create.
func (t *tx) effects(commits bool) (o *op.Effects, records []mvcc.Record) {
	o = &t.leader.reads
	now := t.clock()
	for _, n := range t.order {
		if !n.written || !commits {
			continue
		}
		w, r := n.write(), n.next
		if r.TS = now; w.KeepRev {
			w.Value = nil
		}
		o.Writes, records = append(o.Writes, w), append(records, r)
	}
	return o, records
}

// readAtLeader reads names into the working set of a transaction that runs at the leader.
func (t *tx) readAtLeader(ctx context.Context, ids []op.Name) error {
	for _, id := range ids {
		if !writtenAsEffects(id.Space) {
			return errDeclined
		}
		n, err := t.readInTurn(ctx, id)
		if err != nil {
			return err
		}
		t.addName(n)
	}
	return t.checkLimits()
}

// readPagesAtLeader adds pages to the cache. Unlike on a snapshot, they are validated: a digest of
// the collection's key does not determine its pages.
func (t *tx) readPagesAtLeader(ctx context.Context, ids []op.Name) error {
	c := &t.pages
	if c.values == nil {
		c.values = map[string][]byte{}
	}
	for _, id := range ids {
		n, err := t.readInTurn(ctx, id)
		if err != nil {
			return err
		}
		c.values[keyOf(id)], c.bytes = n.record.Value, c.bytes+len(n.record.Value)
	}
	return nil
}

// readInTurn reads a name and records the read for validation.
func (t *tx) readInTurn(ctx context.Context, id op.Name) (*name, error) {
	reads := &t.leader.reads
	if len(reads.Versions)+len(reads.Digests) >= leaderNamesMax || t.bytes+t.cache.bytes+t.pages.bytes > t.c.o.BytesMax {
		return nil, errDeclined
	}
	r, inFlight, err := t.readCurrent(ctx, id)
	if err != nil {
		return nil, err
	}
	t.snap = max(t.snap, r.TS+1)
	n := &name{id: id, seen: op.ReadVersion{Name: id, TS: r.TS, Live: r.LiveAt(t.clock())}, record: mvcc.Record{Rev: r.Rev}}
	if n.seen.Live {
		n.record = r
	}
	if inFlight {
		reads.Digests = append(reads.Digests, op.ReadDigest{Name: id, Digest: mvcc.Digest(id, n.record, n.seen.Live)})
	} else {
		reads.Versions = append(reads.Versions, n.seen)
	}
	return n, nil
}

// writtenAsEffects reports whether the records of a name space can be read and written as they are.
// The state machine and the leader add lease times to the others.
func writtenAsEffects(s op.Space) bool {
	return s == op.SpaceKey || s == op.SpaceSeq || s == op.SpaceIdem
}

// readCurrent is Latch.Read, but waits for the transaction behind an intent.
func (t *tx) readCurrent(ctx context.Context, id op.Name) (mvcc.Record, bool, error) {
	for {
		r, inFlight, err := t.leader.turn.Read(ctx, id)
		if err == keyqueue.ErrKeyBusy {
			t.leader.busy = id.Key
		}
		if _, blocked := err.(*mvcc.IntentError); !blocked {
			return r, inFlight, err
		}
		if err := t.c.router.Do(ctx, []op.Op{&op.Version{Name: id}})[0].Err; err != nil {
			return r, false, err
		}
	}
}

// admitAtLeader returns an error if an operation cannot run on the leader's state as it is.
func (t *tx) admitAtLeader(o op.Op) error {
	switch o := o.(type) {
	case *op.Version:
		return t.NeedTimestamps()
	case *op.Set:
		if o.Cond == op.IfTimestamp {
			return t.NeedTimestamps()
		}
	case *op.Delete:
		if o.Cond == op.IfTimestamp {
			return t.NeedTimestamps()
		}
	}
	if op.Is(o, op.Standalone) {
		return errDeclined
	}
	return nil
}

// NeedTimestamps must be called before a read whose commit timestamp matters to the caller. Its
// error must end the attempt.
func (t *tx) NeedTimestamps() error {
	if t.err == nil && t.leader != nil && !t.leader.settled {
		t.err = errUnsettled
	}
	return t.err
}

// LocalTime returns the transaction's estimate of the current timestamp, if it runs at the leader.
// Other transactions wait for it there, so it should not ask the oracle.
func (t *tx) LocalTime() (now op.Timestamp, ok bool) { return t.clock(), t.leader != nil }
