package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// task runs some single-partition operations of a request.
type task struct {
	request
	ctx       context.Context
	remaining []int // The indexes of the operations without an outcome, in order.
	cause     error // Why the last round left some operations without an outcome.
	freed     bool  // Whether the last round resolved an intent or passed a barrier.
	moved     bool  // Whether a partition has rejected a key that it no longer owns.
	oversized bool  // Whether a partition has rejected an operation as op.Oversized.
	failed    bool  // Whether a whole batch has failed.
	gated     bool  // Whether a leader has spent the last round on a long read, or on its wait for a turn.
	intents   IntentResolver
	// rejected is when a leader first rejected an operation, or zero.
	rejected time.Time
	// heldUp is when the leader of each partition last made an operation wait for other work.
	heldUp map[uint32]time.Time
	// batchLimit is the batch size after a log entry had no room for a whole batch, and 0 before.
	// See coalesce.go.
	batchLimit int
	// size is the size of the results so far, in bytes. See meter.go.
	size int
}

// run retries until every operation has an outcome, or the pass of the request must end.
func (t *task) run() {
	var backoff Backoff
	t.r.Turns().Run(t.ctx, func(w Wait) Attempt {
		if w.Err == ErrWriterLeft {
			t.reset(t.remaining, w.Err)
			return Attempt{}
		}
		if w.Waited {
			t.cause, t.locked = cmp.Or(w.Err, t.cause), false
			t.allowRetry()
		}
		if t.cause == nil || t.pause(&backoff) {
			t.runRounds(&backoff)
		}
		if t.locked {
			return Attempt{Locked: true, Claims: t.claims()}
		}
		return Attempt{Unchanged: w.Waited && t.conditionFailed()}
	})
}

// runRounds is run until a write meets a pessimistic lock. It clears t.locked if it ends for another reason.
func (t *task) runRounds(backoff *Backoff) {
	for !t.locked && t.recheck() {
		before := len(t.remaining)
		t.round()
		orderBroken := t.how == inOrder && t.failed
		progressed := len(t.remaining) < before || t.freed
		switch {
		case len(t.remaining) == 0, t.oversized, orderBroken, passFull(t.ctx, t.size):
			t.locked = false
			return
		case progressed && t.cause == nil:
			*backoff = Backoff{}
		case !t.locked && !t.pause(backoff):
			return
		}
	}
}

// pause waits before the next round. If there is no time for one, it gives up and returns false.
func (t *task) pause(backoff *Backoff) bool {
	if t.metOutage() || !backoff.Pause(t.ctx, t.r.Table, t.r.Routes().Find(t.ops[t.remaining[0]])) {
		t.giveUp()
		return false
	}
	return true
}

// recheck reports whether the remaining operations may be sent, and fails them otherwise. It leaves out the parts of a
// commit, whose coordinator has made the check.
func (t *task) recheck() bool {
	if t.how == failOnIntents {
		return true
	}
	for range op.Claims(t.ops[t.remaining[0]]) {
		err := Recheck(t.ctx)
		if err != nil {
			t.reset(t.remaining, err)
		}
		return err == nil
	}
	return true
}

// claims returns the names that the remaining operations write.
func (t *task) claims() (names []op.Name) {
	for _, i := range t.remaining {
		names = slices.AppendSeq(names, op.Claims(t.ops[i]))
	}
	return names
}

// conditionFailed reports whether a write has changed nothing because what its client had read was out of date.
func (t *task) conditionFailed() bool {
	for i, o := range t.ops {
		if t.out[i].Succeeded() && !t.out[i].Done && comparesAndSets(o) {
			return true
		}
	}
	return false
}

// comparesAndSets reports whether a write depends on what its client has read before.
func comparesAndSets(o op.Op) bool {
	switch o := o.(type) {
	case *op.Multi:
		return len(o.Watches) > 0
	case *op.Set:
		return o.Cond >= op.IfEqual
	case *op.Delete:
		return o.Cond >= op.IfEqual
	}
	return false
}

// giveUp fails the remaining operations after the deadline. None of them is in a log.
func (t *task) giveUp() {
	routes, byPartition := t.r.Routes(), map[uint32]error{}
	for _, i := range t.remaining {
		id := routes.Find(t.ops[i])
		if byPartition[id] == nil {
			byPartition[id] = t.r.TimeoutError(id, t.began, t.causeOf(id, i))
		}
		t.out[i].Err = byPartition[id]
	}
}

var errBlocked = fmt.Errorf("%w: a running transaction has written the key", ErrTryAgain)

// causeOf returns why an operation has no outcome at the deadline. The deadline cuts the last round short, which then
// fails as if the partition had no leader. A recent response of the leader therefore takes precedence.
func (t *task) causeOf(id uint32, i int) error {
	switch {
	case time.Since(t.heldUp[id]) >= t.r.AttemptTimeout():
		return t.cause
	case t.out[i].Intent != nil:
		return errBlocked
	}
	return nil
}

func (t *task) noteHeldUp(id uint32) {
	if t.heldUp == nil {
		t.heldUp = map[uint32]time.Time{}
	}
	t.heldUp[id] = time.Now()
}

const noLeader = "no leader is reachable from this node"

// TimeoutError returns the error for an operation on a partition that has waited since began, and is in no log at its
// deadline.
func (r *Router) TimeoutError(id uint32, began time.Time, cause error) error {
	waited := Waited(began)
	switch {
	case cause == nil, cause == partition.ErrNotLeader && r.leadsWithLatches(id):
		return fmt.Errorf("%w: the operation was not applied within %v"+Unchanged, ErrTryAgain, waited)
	case errors.Is(cause, ErrTryAgain):
		return cause
	case errors.Is(cause, partition.ErrNoTimestamp):
		return fmt.Errorf("%w: partition %d did not respond within %v: the timestamp oracle is unavailable", ErrClusterDown, id, waited)
	// Only a read is uncertain here, when no quorum confirmed it. An uncertain write ends at once.
	case errors.Is(cause, partition.ErrUncertain), errors.Is(cause, partition.ErrNotLeader):
		return noLeaderError(id, waited)
	}
	return fmt.Errorf("%w: partition %d did not respond within %v: %s", ErrClusterDown, id, waited, Cause(cause))
}

// leadsWithLatches reports whether a write to a partition may be waiting for transactions on this node.
func (r *Router) leadsWithLatches(id uint32) bool {
	replica := r.replica(id)
	return replica != nil && replica.Leads() && replica.Latches().InUse()
}

// batch is the operations that go to one partition in one round.
type batch struct {
	id        uint32
	replica   *partition.Replica // The local replica, or nil.
	index     []int
	ops       []op.Op
	bytes     int
	coalesced map[int]*op.Multi // The coalesced operations, by index in ops.
	reads     bool
	full      bool
	pending   PendingBatch           // Nil for reads at the local leader.
	read      partition.PreparedRead // For those reads. It is set when preparing is done.
	preparing sync.WaitGroup
	err       error
}

func (b *batch) isLocalRead() bool { return b.err == nil && b.pending == nil }

// round sends each remaining operation once. It submits all writes and forwarded batches first, and
// runs the local reads while those are in flight.
func (t *task) round() {
	t.cause, t.freed, t.gated, t.locked = nil, false, false, false
	before := noteTimeLeft(t.ctx)
	batches, rest := t.buildBatches()
	for _, b := range batches {
		t.submit(b)
	}
	rest = t.readLocal(batches, rest)
	for _, b := range batches {
		if !b.isLocalRead() {
			results, err := t.await(b)
			rest = t.finishBatch(b, results, err, rest)
		}
	}
	slices.Sort(rest)
	t.remaining = rest
	if t.gated {
		before.restore()
	}
}

// readLocal runs the batches that are reads at local leaders, and appends the operations to retry to
// rest. The leaders confirm their leadership together, in one round trip. They then read one at a
// time, which bounds the size of the results.
func (t *task) readLocal(batches []*batch, rest []int) []int {
	var local []*batch
	for _, b := range batches {
		if b.isLocalRead() {
			local = append(local, b)
		}
	}
	ctx, by, at := t.ctx, t.confirmer, t.at
	for i, b := range slices.Backward(local) {
		sendsNothing := len(t.r.Routes().Members(b.id)) == 1 || by.Term(b.id) != 0 && quorumWith(b.replica, by.Node)
		if i == 0 || sendsNothing {
			b.read = b.replica.PrepareRead(ctx, by, at, b.ops)
		} else {
			b.preparing.Go(func() { b.read = b.replica.PrepareRead(ctx, by, at, b.ops) })
		}
	}
	for _, b := range local {
		b.preparing.Wait()
		if passFull(ctx, t.size) {
			rest = append(rest, b.index...)
			continue
		}
		results, err := b.read.Run(ctx)
		rest = t.finishBatch(b, results, err, rest)
	}
	return rest
}

// buildBatches groups the remaining operations by partition. An operation that does not fit its
// batch waits for the next round, as do all later operations on that partition.
func (t *task) buildBatches() (batches []*batch, rest []int) {
	routes := t.r.routes.Load()
	most := BatchOpsMax
	if t.batchLimit > 0 {
		most = min(most, t.batchLimit)
	}
	for _, i := range t.remaining {
		o := t.ops[i]
		parted := t.moved && routes.spans(o)
		if parted && t.how == inOrder { // The caller may run it in another way, so it ends the run.
			if len(batches) == 0 {
				t.out[i].Err = ErrParted
			}
			break
		}
		if parted {
			t.out[i].Err = ErrParted
			continue
		}
		id := routes.Find(o)
		b := findBatch(batches, id)
		if b == nil && t.how == inOrder && len(batches) > 0 { // The partition has been split, so the others stay deferred.
			break
		}
		if b == nil {
			b = &batch{id: id, reads: true}
			batches = append(batches, b)
		}
		size := op.Size(o)
		if t.batchLimit > 0 && !b.full && b.coalesce(o, size) {
			b.index, b.bytes = append(b.index, i), b.bytes+size
			continue
		}
		if b.full || len(b.ops) > 0 && (len(b.ops) == most || b.bytes+size > BatchBytesMax) {
			b.full = true
			rest = append(rest, i)
			continue
		}
		b.index, b.ops, b.bytes = append(b.index, i), append(b.ops, o), b.bytes+size
		b.reads = b.reads && o.ReadOnly()
	}
	return batches, rest
}

func findBatch(batches []*batch, id uint32) *batch {
	for _, b := range batches {
		if b.id == id {
			return b
		}
	}
	return nil
}

// errOversized is the interim error of a batch whose only operation must run in a transaction.
var errOversized = errors.New("the operation on a collection exceeds a log entry")

func (t *task) submit(b *batch) {
	if b.bytes > EntryBytesMax && op.Is(b.ops[0], op.Paged) {
		b.err = errOversized
		return
	}
	if b.bytes > EntryBytesMax {
		b.err = fmt.Errorf("%w: the request is too large (limit %d bytes)", ErrTooLarge, EntryBytesMax)
		return
	}
	b.replica = t.r.replica(b.id)
	switch {
	case b.replica == nil || !b.replica.Leads() || needsRequestID(b.id, b.reads):
		b.pending = t.r.forward(t.ctx, t.at, b)
	case !b.reads:
		p, err := b.replica.Submit(fsm.RequestBatch(b.ops))
		b.err = err
		if err == nil {
			b.pending = p
		}
	}
}

func (t *task) await(b *batch) ([]op.Result, error) {
	if b.err == errOversized {
		return []op.Result{{Status: op.Oversized}}, nil
	}
	if b.err != nil {
		return nil, b.err
	}
	select {
	case <-b.pending.Done():
		return b.pending.Result()
	case <-t.ctx.Done():
		return t.r.afterDeadline(t.ctx, b.pending, b.bytes)
	}
}

// finishBatch stores the outcomes of a batch and appends the operations to retry to rest.
func (t *task) finishBatch(b *batch, results []op.Result, err error, rest []int) []int {
	if err != nil {
		return t.failBatch(b, err, rest)
	}
	if first := results[0].Status; b.reads && (first == op.Again || first == op.OK && partition.IsRangeRead(b.ops)) {
		t.gated = true
	}
	t.adjustBatchLimit(results)
	results = b.expand(results)
	for k, i := range b.index {
		res := results[k]
		if res.Status.Retryable() {
			t.allowRetry()
			t.locked = t.locked || res.Contention().Locked
		}
		if res.Status == op.Blocked {
			if t.conflicts(res.Intent, t.out[i].Intent, b.reads) {
				res = op.Result{Status: op.Conflict}
			}
			t.out[i].Intent = results[k].Intent
		}
		if res.Status == op.Again || res.Status == op.Blocked && t.cause == errBlocked {
			t.noteHeldUp(b.id)
		}
		if res.Status == op.Moved {
			t.moved = true
			if b.replica != nil {
				t.r.learn(extentOf(b.replica))
			}
		}
		if res.Status == op.Oversized {
			t.out[i] = op.Outcome{Result: res}
			t.oversized = true
			return append(rest, b.index[k+1:]...)
		}
		if res.Status == op.Barred && !t.passBarrier(i, res.TS) {
			t.out[i].Err = errGivenUp
			return append(rest, b.index[k+1:]...)
		}
		if res.Status.Retryable() {
			// The later writes were rejected too, and the later reads run again to keep the order.
			return append(rest, b.index[k:]...)
		}
		if t.how == failOnIntents {
			res.Intent = t.out[i].Intent
		}
		t.out[i] = op.Outcome{Result: res}
		t.size += res.DataBytes()
	}
	return rest
}

// conflicts reports whether an intent ends the operation that it has blocked. Otherwise it resolves the intent, unless
// its transaction is still running. earlier is the intent that has blocked the operation before, or nil.
func (t *task) conflicts(intent, earlier *op.Intent, read bool) bool {
	if earlier != nil && t.how == passOneIntent {
		return true
	}
	// On a busy name, the next intent can be there each time that the read has resolved the last one.
	if earlier != nil && t.how == failOnIntents && read && earlier.Txn != intent.Txn && earlier.Name.Equal(intent.Name) {
		return true
	}
	running, err := t.intents.Resolve(t.ctx, t.r, intent)
	t.allowRetry()
	switch {
	case err != nil:
		t.cause = err
	case !running:
		t.freed = true
	case t.how == failOnIntents || t.how == passOneIntent:
		return true
	default:
		t.cause = errBlocked
	}
	return false
}

// failBatch handles the error of a whole batch. It appends the operations to rest if they can be
// retried, and fails them otherwise.
func (t *task) failBatch(b *batch, err error, rest []int) []int {
	end := FinalError(err, b.reads)
	if end == nil {
		t.cause = err
		return append(rest, b.index...)
	}
	t.failed = true
	t.reset(b.index, end)
	return rest
}

// FinalError returns the error for the caller, or nil if err is nil or the batch can be sent again.
func FinalError(err error, reads bool) error {
	switch {
	case errors.Is(err, ErrTooLarge), err == ErrWriterLeft:
		return err
	case errors.Is(err, partition.ErrUncertain) && !reads:
		return outcomeUnknown(err)
	case errors.Is(err, ErrDiskLow):
		return errLeaderDiskFull
	case errors.Is(err, partition.ErrQueueFull):
		return fmt.Errorf("%w: the partition's write queue is full", ErrTryAgain)
	case errors.Is(err, partition.ErrStopped):
		return fmt.Errorf("%w: the node is stopping", ErrTryAgain)
	case errors.Is(err, cpugate.ErrGone):
		return fmt.Errorf("%w: %w", ErrTryAgain, err)
	case errors.Is(err, mvcc.ErrDamaged):
		return fmt.Errorf("%w: %w", ErrFault, err)
	}
	return nil
}
