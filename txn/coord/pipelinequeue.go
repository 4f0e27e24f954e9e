package coord

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/contention"
)

// pipelineQueue lets the short pipelines of this node's connections share a direct commit. Their commands
// are concurrent, so they may form one pipeline. They then cannot conflict with each other, and they share
// the prepares, the records and the resolution.
type pipelineQueue struct {
	c      *Coordinator
	queue  contention.Queue[*queuedPipeline]
	lastID atomic.Uint64 // of this node's latest commit of a pipeline
}

type queuedPipeline struct {
	ops []op.Op
	out []op.Outcome
}

// queuedOpsMax is the longest pipeline that shares a commit with others. A longer one gains little.
const queuedOpsMax = op.PipelineOpsMax / 4

// anyPipeline is a key that no command has. Every pipeline in a contention.Queue has it, so that all of them
// form batches, whatever their keys.
var anyPipeline = []byte{}

// batchWeight returns the weight of commands in a contention.Queue whose WeightMax is op.PipelineOpsMax.
func batchWeight(commands, bytes int) int {
	return max(commands, bytes/(batchBytesMax/op.PipelineOpsMax))
}

// batchBytesMax limits the size of the commands in a batch.
const batchBytesMax = 512 << 10

func (q *pipelineQueue) init(c *Coordinator) {
	q.c = c
	q.queue.Run, q.queue.Go, q.queue.WeightMax = q.run, c.running.Go, op.PipelineOpsMax
}

// errSharedAttempt means that the common commit of several pipelines has failed and changed nothing.
var errSharedAttempt = errors.New("coord: the commit of several pipelines has failed")

// commit makes one attempt to commit a pipeline's commands together with others.
func (q *pipelineQueue) commit(ctx context.Context, ops []op.Op) ([]op.Outcome, error) {
	p, weight := &queuedPipeline{ops: ops}, batchWeight(len(ops), chunk.Weight(ops, op.Size))
	err := q.queue.Do(ctx, &contention.Item[*queuedPipeline]{Value: p, Keys: [][]byte{anyPipeline}, Weight: weight})
	return p.out, err
}

func (q *pipelineQueue) run(batch []*contention.Item[*queuedPipeline]) {
	defer q.c.outage.watch()()
	var ops []op.Op
	for _, it := range batch {
		ops = append(ops, it.Value.ops...)
	}
	out, err := q.c.commitPipelined(q.c.ctx, ops)
	if err != nil && len(batch) > 1 && !errors.Is(err, router.ErrUncertain) {
		err = errSharedAttempt
	}
	for _, it := range batch {
		if err == nil {
			n := len(it.Value.ops)
			it.Value.out, out = out[:n], out[n:]
		}
		it.Finish(err)
	}
}

// commitPipelined makes one attempt at a direct commit of a pipeline's commands. The first must be a
// write.
func (c *Coordinator) commitPipelined(ctx context.Context, ops []op.Op) ([]op.Outcome, error) {
	deadline := time.Now().Add(pipelineTimeout)
	brief, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	txn, err := c.directTxn(brief, false)
	if err != nil {
		return nil, errNoTimestamp
	}
	// The intents of the commit before this one may just be unresolved. Any others mean contention.
	previous := op.TxnID(c.pipelines.lastID.Swap(uint64(txn.ID)))
	contended := func(out op.Outcome) bool {
		return out.Status == op.Conflict || out.Intent != nil && out.Intent.Txn != previous
	}
	res, err := c.driver.Pipelined(ctx, txn, ops, time.Until(deadline))
	if slices.ContainsFunc(res.Point, contended) {
		c.contended.Add(writtenKeys(ops))
	}
	if errors.Is(err, ErrConflict) {
		c.stats.conflicts.Add(1)
	}
	if err != nil {
		return nil, err
	}
	out := make([]op.Outcome, len(ops))
	for i := range out {
		out[i].Result = res.Results[i]
	}
	c.countWrites(ops, out, true)
	return out, nil
}
