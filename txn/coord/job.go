package coord

import (
	"context"
	"errors"
	"slices"

	"kahuna/internal/op"
)

// Job is a transaction that the Coordinator may run more than once.
type Job struct {
	// Keys are the keys, locks and sequences that the transaction is expected to use. It may use
	// others.
	Keys    [][]byte
	Watches []op.ReadVersion
	// Run makes one attempt. If it returns an error, the transaction has no effect.
	Run func(tx Doer) error
	// Encode, if not nil, describes the transaction to the Executor of another node. It returns nil
	// if the transaction can only run here.
	Encode func() []byte

	ofSteps bool // Run and Encode are those of a stepGroup
}

// Outcome is how a Job ended.
type Outcome struct {
	// Done is false if a watched name has changed. Nothing was changed then.
	Done bool
	// Reply is the Executor's reply if the transaction ran on another node, and nil otherwise.
	Reply []byte
}

// Run runs a Job as one transaction.
//
// If the keys are in one partition, the transaction runs at that partition's leader (leader.go).
// Otherwise it runs here on a snapshot, and after a conflict it waits for latches (latches.go).
func (c *Coordinator) Run(ctx context.Context, j *Job) (out Outcome, err error) {
	attempt := func(latches *latchSet) (used [][]byte, err error) {
		t, err := c.begin(ctx)
		if err != nil {
			return nil, err
		}
		if latches != nil {
			t.start = latches.id
			if err := t.touchAll(ctx, latches.namesToPrefetch()); err != nil {
				return nil, err
			}
		}
		t.set.overdraft = overdraftAllowed
		defer t.releaseMemory()
		out.Done, err = t.run(ctx, j)
		if err == nil && out.Done {
			_, err = t.commit(ctx)
		}
		if errors.Is(err, ErrConflict) {
			used = t.set.keys()
		}
		return used, err
	}
	keys := append(slices.Clip(j.Keys), targetKeys(nil, j.Watches)...)
	contended := false
	if len(keys) == 0 {
		keys, err = attempt(nil)
		if !errors.Is(err, ErrConflict) {
			return out, err
		}
		if c.o.Retry <= 0 {
			return out, ErrContended
		}
		contended = true
	}
	if c.runsAtLeader(keys) {
		out, err = c.runAtLeader(ctx, j, keys)
		if err != errDeclined && err != errManyPages {
			return out, err
		}
		contended = contended || err == errManyPages
	}
	err = c.contend(ctx, keys, contended, attempt)
	return out, err
}

// run checks the watches and runs one attempt, without committing it.
func (t *tx) run(ctx context.Context, j *Job) (done bool, err error) {
	for _, w := range j.Watches {
		n, err := t.touch(ctx, w.Name)
		if err != nil {
			t.err = err
			return false, err
		}
		if n.seen.TS != w.TS || n.seen.Live != w.Live {
			return false, nil
		}
	}
	if err := j.Run(t); err != nil {
		return false, err
	}
	if t.err == nil {
		t.err = t.flushBuffer(ctx)
	}
	return t.err == nil, t.err
}
