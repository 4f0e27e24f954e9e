package coord

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/commit"
)

// path is a way to commit a Job. docs/internals/transactions.md compares them.
type path byte

const (
	pathShared   path = 1 << iota // as a step of a commit that contended jobs share; see sharing.go
	pathEntry                     // known operations in one log entry
	pathGuarded                   // the same, with guards for the preconditions of other partitions; see guarded.go
	pathDirect                    // known operations with intents
	pathLeader                    // a function in one log entry; see leader.go
	pathSnapshot                  // a function with intents; see txcommit.go
)

var (
	// errDeclined means that a Job cannot take a path. Nothing was changed.
	errDeclined = errors.New("the transaction needs another commit path")
	// errContendedKey interrupts an attempt that finds one of its keys contended, so that it shares a commit.
	errContendedKey = errors.New("the transaction uses a contended key")
)

// execution is the state of a Job across its attempts.
type execution struct {
	c    *Coordinator
	job  *Job
	keys [][]byte // those that the next attempt is expected to use
	// unguarded are the keys of a job that may use guards, without those of its preconditions. It is empty for other jobs.
	unguarded [][]byte
	out       Outcome // of the last attempt
	// crossed and shared describe the commit for Stats.
	crossed, shared bool

	declined  path // the paths that the job cannot take
	conflicts int
	// changed has the keys that conflicts on a snapshot have named. They come first in keys, because a large job queues only for some.
	changed   [][]byte
	latched   bool      // attempts with intents first wait for latches
	impatient bool      // a long wait for a latch fails the job
	until     time.Time // when the retries end; set at the first conflict

	claims    []op.Name       // the writes of the last attempt that has met a pessimistic lock
	locked    map[string]bool // by keyOf, the names on which attempts have met one
	unchanged bool            // of the last attempt, as in router.Attempt
}

// Run runs a Job as one transaction.
func (c *Coordinator) Run(ctx context.Context, j *Job) (Outcome, error) {
	x := c.newExecution(j)
	out, err := x.run(ctx)
	if out.Done {
		c.stats.add(1, x.crossed, x.shared)
	}
	if j.Run == nil && c.sampleDue() && op.FirstWrite(j.Ops) >= 0 {
		c.o.Sample(x.inseparableKeys(), sampleOneIn)
	}
	return out, err
}

// inseparableKeys returns the keys of known operations whose separation would make their commit cross partitions.
func (x *execution) inseparableKeys() [][]byte {
	if len(x.unguarded) > 0 {
		return x.unguarded
	}
	return targetKeys(x.job.Ops, x.job.Watches)
}

// newExecution declines the paths that do not suit a job on any layout.
func (c *Coordinator) newExecution(j *Job) execution {
	x := execution{c: c, job: j, keys: j.Keys}
	if len(j.Ops)+len(j.Watches) > 0 {
		x.keys = append(targetKeys(j.Ops, j.Watches), j.Keys...)
	}
	known := j.Run == nil
	writes := !known || op.FirstWrite(j.Ops) >= 0
	standalone := func(o op.Op) bool { return op.Is(o, op.Standalone) }
	simple := known && len(j.Ops) > 0 && c.withinLimits(j.Ops) && !slices.ContainsFunc(j.Ops, standalone)
	if simple && c.mayGuard(j) {
		x.unguarded = unguardedKeys(j)
	}
	x.declineUnless(pathShared, writes && j.Encode != nil && len(j.Watches) == 0 && c.sharing.serves())
	x.declineUnless(pathEntry, simple && c.o.SingleEntry)
	x.declineUnless(pathGuarded, len(x.unguarded) > 0)
	x.declineUnless(pathDirect, simple && c.o.Direct && writes)
	x.declineUnless(pathLeader, !known && c.o.Shipper != nil)
	return x
}

func (x *execution) declineUnless(p path, suits bool) {
	if !suits {
		x.declined |= p
	}
}

// withinLimits reports whether operations are too few and too small to exceed the limits of a
// transaction. Only a snapshot transaction enforces the limits, so others must not commit more just
// because it is spread over many partitions. What fits into one log entry is always allowed.
func (c *Coordinator) withinLimits(ops []op.Op) bool {
	return len(ops) <= c.o.NamesMax && chunk.Weight(ops, op.Size) <= max(c.o.WorkingBytesMax, router.EntryBytesMax)
}

// choose returns the path of the next attempt.
func (x *execution) choose() path {
	may := func(p path) bool { return x.declined&p == 0 }
	onePartition := len(x.keys) > 0 && !x.c.crosses(x.keys)
	guarded, keys := may(pathGuarded) && !onePartition && !x.c.crosses(x.unguarded), x.keys
	if guarded { // A guard does not contend for its lock or lease.
		keys = x.unguarded
	}
	switch {
	case may(pathShared) && x.c.hint(x.c.contended.Any(keys)):
		return pathShared
	case may(pathEntry) && onePartition:
		return pathEntry
	case guarded:
		return pathGuarded
	case may(pathDirect) && !x.c.assertsAcrossPartitions(x.job.Ops):
		return pathDirect
	case may(pathLeader) && onePartition && len(x.keys) <= leaderNamesMax:
		return pathLeader
	}
	return pathSnapshot
}

// runAttempts makes attempts until one neither conflicts nor is declined, or needs a turn.
func (x *execution) runAttempts(ctx context.Context) (Outcome, error) {
	for {
		p := x.choose()
		x.out, x.unchanged = Outcome{}, false
		err := x.attempt(ctx, p)
		if locked := lockedNames(err); len(locked) > 0 {
			err = x.passLocks(locked)
			if err == nil {
				continue
			}
		}
		switch {
		case err == errNeedsTurn:
			return Outcome{}, err
		case err == errDeclined && p != pathSnapshot:
			x.declined |= p
		case err == errContendedKey:
			x.declineUnless(pathShared, x.c.contended.Any(x.keys))
		case errors.Is(err, commit.ErrPreconditionFailed) && !errors.Is(err, ErrConflict):
			x.unchanged = true
			return Outcome{Results: x.out.Results}, nil
		case !errors.Is(err, ErrConflict) || err == ErrContended:
			x.out.Done = x.out.Done && err == nil
			x.crossed = x.crossed || p == pathDirect || p == pathShared
			x.shared = p == pathShared
			return x.out, err
		case !x.backOff(ctx):
			return Outcome{}, ErrContended
		}
	}
}

func (x *execution) attempt(ctx context.Context, p path) error {
	switch p {
	case pathShared:
		return x.share(ctx)
	case pathEntry:
		return x.entry(ctx, x.job.Ops)
	case pathGuarded:
		return x.guarded(ctx)
	case pathLeader:
		return x.atLeader(ctx)
	}
	var latches *latchSet
	if len(x.keys) > 0 && x.c.hint(x.latched || x.c.latched.any(x.keys)) {
		asked := time.Now()
		var err error
		latches, err = x.c.acquireLatches(ctx, x.keys, x.impatient)
		if err != nil {
			return err
		}
		defer latches.release()
		x.until = x.until.Add(time.Since(asked))
	}
	if p == pathDirect {
		return x.direct(ctx, latches)
	}
	return x.snapshot(ctx, latches)
}

// noteConflict takes the keys that a conflicting attempt has used and written. The next attempt shares a commit
// if it can, and otherwise waits for latches.
//
// A conflict need not show its key. If the job has written undeclared keys, only those become contended. A job that
// shared a commit because of a declared key would not know the others, so no queue could connect it with its rivals.
func (x *execution) noteConflict(used, written [][]byte, latches *latchSet) {
	x.keys, x.latched = used, true
	if latches != nil {
		x.keys = append(x.keys, latches.keys...)
	}
	if !x.c.crosses(used) || x.job.ofMembers {
		return
	}
	declared := queuedKeys(x.job.Keys)
	if undeclared := queuedKeys(slices.Concat(declared, written))[len(declared):]; len(undeclared) > 0 {
		written = undeclared
	}
	x.c.contended.Add(written)
}

// backOff waits before the retry of a conflict, and reports whether there is time for one. Latches cover neither
// ranges nor lock commands nor interactive transactions, so conflicts remain possible with them.
func (x *execution) backOff(ctx context.Context) bool {
	x.c.stats.conflicts.Add(1)
	x.conflicts++
	if x.conflicts == 1 {
		x.until = time.Now().Add(x.c.retryTime())
		return x.c.o.Retry > 0
	}
	wait := min(time.Millisecond<<min(x.conflicts-2, 10), 100*time.Millisecond)
	return !time.Now().After(x.until) && clock.Pause(ctx, wait/2+rand.N(wait))
}

// entry commits the job's known operations, or a copy with guards, as an op.Multi.
func (x *execution) entry(ctx context.Context, ops []op.Op) error {
	out := x.c.do(ctx, &op.Multi{Ops: ops, Watches: x.job.Watches})
	switch {
	case errors.Is(out.Err, router.ErrParted):
		return errDeclined
	case errors.Is(out.Err, errTooLarge), out.Err == nil && out.Status == op.TooLarge:
		x.declined |= pathDirect
		return errDeclined
	case out.Err == nil && out.Status == op.GuardRefused:
		return errGuardRefused
	case out.Err == nil && out.Status != op.OK:
		return fmt.Errorf("coord: a single-entry transaction ended with status %d", out.Status)
	}
	x.out = Outcome{Done: out.Done, Results: out.Sub}
	return out.Err
}

// direct makes one attempt at a direct commit. latches may be nil.
func (x *execution) direct(ctx context.Context, latches *latchSet) error {
	ops := x.job.Ops
	written := queuedKeys(writtenKeys(ops))
	met := x.c.exclusive.add(written, 1)
	defer x.c.exclusive.add(written, -1)
	// A part that meets the intent of a committed transaction resolves it without a conflict, but slowly.
	if x.c.hint(len(met) > 0) && x.declined&pathShared == 0 {
		x.c.contended.Add(met)
		return errContendedKey
	}
	txn, err := x.c.directTxn(ctx, x.conflicts > 0) // The conflict may have been a deadline that was estimated too early.
	if err != nil {
		return err
	}
	if latches != nil {
		txn.ID = latches.id
	}
	first := ops[op.FirstWrite(ops)].Target().Key
	busy := slices.ContainsFunc(met, func(key []byte) bool { return bytes.Equal(key, first) })
	res, err := x.c.driver.Direct(ctx, &commit.Known{Txn: txn, Ops: ops, Watches: x.job.Watches, Latched: latches != nil, BusyPrimary: x.c.hint(busy)})
	x.out = Outcome{Done: true, Results: res.Results}
	switch {
	case len(lockedNames(err)) > 0:
		x.claims = slices.Collect(op.Claims(&op.Multi{Ops: ops}))
	case errors.Is(err, ErrConflict):
		x.noteConflict(x.keys, written, nil)
	case errors.Is(err, errTooLarge):
		return errDeclined
	case errors.Is(err, commit.ErrPreconditionFailed) && x.job.mayHideEarlierFailure(res.Results):
		return errDeclined // A snapshot checks the conditions in order, as one partition does.
	}
	return err
}

// mayHideEarlierFailure reports whether a precondition has failed with a status, which would decide the reply, although
// a watch or an earlier precondition in another partition may be false too.
func (j *Job) mayHideEarlierFailure(results []op.Result) bool {
	undecided := len(j.Watches) > 0
	for i := range results {
		if !op.Is(j.Ops[i], op.Precondition) || results[i].Done {
			continue
		}
		if results[i].Status != op.OK {
			return undecided
		}
		undecided = true
	}
	return false
}

// directTxn returns the ID and the time of a direct commit. Unless they must be fresh, it takes the ID from the stock
// and estimates the current timestamp.
func (c *Coordinator) directTxn(ctx context.Context, fresh bool) (commit.Txn, error) {
	if fresh {
		id, err := c.router.Now(ctx, 1)
		return commit.Txn{ID: id, From: id, Timeout: c.commitTime()}, err
	}
	id, _, err := c.ids.Stocked(ctx)
	return commit.Txn{ID: id.TS, From: id.Now(), Timeout: c.commitTime()}, err
}

func writtenKeys(ops []op.Op) [][]byte {
	return targetKeys(slices.DeleteFunc(slices.Clone(ops), op.Op.ReadOnly), nil)
}

// snapshot runs the job in a working set on this node, and commits that. latches may be nil.
func (x *execution) snapshot(ctx context.Context, latches *latchSet) error {
	t, err := x.begin(ctx, latches)
	if err != nil {
		return err
	}
	defer t.releaseMemory()
	run := x.job.Run
	if run == nil {
		run = func(Doer) (err error) {
			x.out.Results, err = t.runOps(ctx, x.job.Ops)
			return err
		}
	}
	x.out.Done, err = t.run(ctx, x.job.Watches, run)
	switch {
	case x.out.Done:
		_, err = t.commit(ctx)
		x.out.resolved, x.crossed = t.resolved, x.c.crosses(t.set.keys())
	case err != nil && (t.err == nil || errors.Is(t.err, errTooLarge)): // The error may be the result of what the job has read.
		err = cmp.Or(t.takeSnapshot(ctx), err)
	}
	switch {
	case err == errContendedKey:
		x.keys = slices.Concat(x.keys, t.set.keys(), t.contendedKeys)
	case err == nil && t.set.writes == 0:
		x.unchanged = true
	case len(lockedNames(err)) > 0:
		x.claims = t.set.claims()
	case errors.Is(err, ErrConflict) && !t.readIntents: // With read intents, it may have met other readers.
		x.changed = append(x.changed, t.conflictingKeys(err)...)
		x.noteConflict(slices.Concat(x.changed, t.set.keys()), t.set.writtenKeys(), latches)
	}
	return err
}

// conflictingKeys returns the keys of the working set that a conflict names.
func (t *tx) conflictingKeys(conflict error) [][]byte {
	e, ok := errors.AsType[*commit.ConflictError](conflict)
	if !ok {
		return nil
	}
	return nameKeys(slices.DeleteFunc(slices.Clone(e.Names), func(n op.Name) bool { return t.set.find(n) == nil }))
}

// begin starts an attempt on a snapshot, and reads the expected keys in advance.
func (x *execution) begin(ctx context.Context, latches *latchSet) (t *tx, err error) {
	var names []op.Name
	if x.job.Run != nil {
		names = append(expectedNames(x.keys, x.job.ofSteps), x.job.receipts...)
	}
	if x.conflicts == 0 && latches == nil && !x.job.ofSteps && x.c.crosses(x.job.Keys) {
		t, err = x.c.beginUnvalidated(ctx, names)
	} else {
		t, err = x.c.beginWith(ctx, names)
	}
	if err != nil {
		return nil, err
	}
	if latches != nil {
		t.start = latches.id
	}
	if x.job.ofMembers {
		t.locked = x.locked
	}
	t.defersHolds = x.conflicts > 0
	t.protects = x.conflicts == 0 && x.c.hint(!x.latched && len(x.job.Keys) > 0)
	t.avoidsContention = x.declined&pathShared == 0
	t.set.overdraft = overdraftAllowed
	return t, nil
}
