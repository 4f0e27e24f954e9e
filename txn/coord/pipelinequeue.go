package coord

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"kahuna/internal/base/chunk"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/commit"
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
	ops     []op.Op
	results []op.Result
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

// commit makes one attempt to commit a pipeline's commands, together with others if possible.
func (q *pipelineQueue) commit(ctx context.Context, ops []op.Op) ([]op.Result, error) {
	if len(ops) <= queuedOpsMax {
		waiting, cancel := context.WithTimeout(ctx, pipelineTimeout)
		defer cancel()
		if q.c.outage.suspected() && len(q.c.probe(waiting, targets(ops))) > 0 {
			return nil, commit.ErrNotPrepared
		}
		p := &queuedPipeline{ops: ops}
		weight := batchWeight(len(ops), chunk.Weight(ops, op.Size))
		err := q.queue.Do(waiting, &contention.Item[*queuedPipeline]{Value: p, Keys: [][]byte{anyPipeline}, Weight: weight})
		if !errors.Is(err, contention.ErrNotRun) {
			return p.results, err
		}
	}
	return q.c.commitPipelined(ctx, ops)
}

// run commits a batch. After a failure that has changed nothing, each pipeline makes its own attempt.
func (q *pipelineQueue) run(batch []*contention.Item[*queuedPipeline]) {
	defer q.c.outage.watch().Stop()
	var ops []op.Op
	for _, it := range batch {
		ops = append(ops, it.Value.ops...)
	}
	results, err := q.c.commitPipelined(q.c.ctx, ops)
	if err != nil && len(batch) > 1 && !errors.Is(err, router.ErrUncertain) {
		err = contention.ErrNotRun
	}
	for _, it := range batch {
		if err == nil {
			n := len(it.Value.ops)
			it.Value.results, results = results[:n], results[n:]
		}
		it.Finish(err)
	}
}

// commitPipelined makes one attempt at a direct commit of a pipeline's commands. The first must be a
// write.
func (c *Coordinator) commitPipelined(ctx context.Context, ops []op.Op) ([]op.Result, error) {
	brief, cancel := context.WithTimeout(ctx, pipelineTimeout)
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
	res, err := c.driver.Pipelined(ctx, txn, ops, pipelineTimeout)
	if slices.ContainsFunc(res.Point, contended) {
		c.contended.Add(writtenKeys(ops))
	}
	if err != nil {
		return nil, err
	}
	return res.Results, nil
}
