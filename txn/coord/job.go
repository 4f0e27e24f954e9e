package coord

import (
	"context"
	"errors"
	"slices"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/commit"
)

// Job is a transaction that the Coordinator may run more than once. It consists either of operations that are
// known in advance, or of a function that reads before it writes.
type Job struct {
	// Ops are the known operations. They are used if Run is nil.
	Ops []op.Op
	// Run makes one attempt. If it returns an error, the transaction has no effect.
	Run func(tx Doer) error
	// Keys are the keys, locks and sequences that Run is expected to use. It may use others.
	Keys    [][]byte
	Watches []op.ReadVersion
	// Encode, if not nil, describes the transaction to an Executor. It returns nil if the transaction can
	// only run as Ops or Run.
	Encode func() []byte

	ofSteps   bool      // Run and Encode are those of several steps
	ofMembers bool      // they are those of a shared commit
	receipts  []op.Name // that Run will read
}

// Outcome is how a Job ended.
type Outcome struct {
	// Done is false if a watched name has changed or an op.Precondition has failed. Nothing was changed then.
	Done bool
	// Results has one result for each of Job.Ops. After a failed precondition, only its result has a meaning.
	Results []op.Result
	// Reply is the Executor's reply if the transaction ran there, and nil otherwise. It replaces Results.
	Reply []byte

	resolved <-chan struct{} // closed when the intents of a Run are resolved; nil if it wrote none
}

// Atomic runs operations as a Job.
func (c *Coordinator) Atomic(ctx context.Context, ops []op.Op, watches []op.ReadVersion) (results []op.Result, done bool, err error) {
	out, err := c.Run(ctx, &Job{Ops: ops, Watches: watches})
	return out.Results, out.Done, err
}

// AtomicDisjoint is Atomic for any number of small point operations, of which only adjacent ones
// have the same target. The first must be a write.
//
// Atomic runs a transaction that exceeds a log entry on a snapshot, where one frequently written
// key makes it conflict again and again. AtomicDisjoint instead makes a direct commit in chunks.
// After ErrConflict the caller may retry.
func (c *Coordinator) AtomicDisjoint(ctx context.Context, ops []op.Op) (results []op.Result, done bool, err error) {
	chunked := commit.ChunkDisjoint(ops)
	if chunked == nil {
		return c.Atomic(ctx, ops, nil)
	}
	txn, err := c.directTxn(ctx, true)
	if err != nil {
		return nil, false, err
	}
	res, err := c.driver.Chunked(ctx, txn, chunked)
	switch {
	case errors.Is(err, errTooLarge):
		return c.Atomic(ctx, ops, nil)
	case errors.Is(err, commit.ErrPreconditionFailed):
		return res.Results, false, nil
	}
	return res.Results, err == nil, err
}

// runOps is the Run of known operations that need a snapshot.
func (t *tx) runOps(ctx context.Context, ops []op.Op) (results []op.Result, err error) {
	for i, out := range t.Do(ctx, ops) {
		if out.Err != nil {
			return nil, out.Err
		}
		results = append(results, out.Result)
		if !out.Done && op.Is(ops[i], op.Precondition) {
			return results, commit.ErrPreconditionFailed
		}
	}
	return results, nil
}

// run checks the watches and makes one attempt, without committing it.
func (t *tx) run(ctx context.Context, watches []op.ReadVersion, run func(Doer) error) (done bool, err error) {
	for _, w := range watches {
		n, err := t.touch(ctx, w.Name)
		if err != nil {
			t.err = err
			return false, err
		}
		if n.seen.TS != w.TS || n.seen.Live != w.Live {
			return false, nil
		}
	}
	err = run(t)
	if errors.Is(t.err, errContendedKey) { // The function may have turned the error into a reply.
		return false, errContendedKey
	}
	if err == nil && t.set.writes > 0 { // The attempt may have waited for a turn, a latch or an intent.
		err = router.Recheck(ctx)
	}
	if err != nil {
		return false, err
	}
	err = t.flush(ctx)
	// Only the node that runs a function learns its undeclared keys.
	if t.c.sampleDue() && len(t.set.writtenKeys()) > 0 {
		t.c.o.Sample(t.set.keys(), sampleOneIn)
	}
	return err == nil, err
}

// targetKeys returns the key of each operation, and then that of each watch.
func targetKeys(ops []op.Op, watches []op.ReadVersion) [][]byte {
	keys := make([][]byte, 0, len(ops)+len(watches))
	for _, o := range ops {
		keys = append(keys, o.Target().Key)
	}
	for _, w := range watches {
		keys = append(keys, w.Name.Key)
	}
	return keys
}

// crosses reports whether keys are in more than one partition.
func (c *Coordinator) crosses(keys [][]byte) bool {
	if len(keys) < 2 {
		return false
	}
	id := c.router.Partition(op.Key(keys[0]))
	return slices.ContainsFunc(keys[1:], func(key []byte) bool { return c.router.Partition(op.Key(key)) != id })
}
