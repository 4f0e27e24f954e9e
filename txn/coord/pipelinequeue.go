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

// commit tries to commit a pipeline's commands together with others, and else alone. With canShare it returns
// errContendedKey as soon as it finds their keys contended, because further attempts would disturb the shared commits.
func (q *pipelineQueue) commit(ctx context.Context, ops []op.Op, canShare bool) ([]op.Result, error) {
	shares := func() bool {
		return canShare && q.c.hint(q.c.contended.Active() && q.c.contended.Any(writtenKeys(ops)))
	}
	p, err := &queuedPipeline{ops: ops}, contention.ErrNotRun
	if len(ops) <= queuedOpsMax && !shares() {
		err = q.enqueue(ctx, p)
	}
	if err == contention.ErrNotRun && !shares() {
		p.results, err = q.c.commitPipelined(ctx, ops)
	}
	if err == contention.ErrNotRun || errors.Is(err, ErrConflict) && shares() {
		return nil, errContendedKey
	}
	return p.results, err
}

func (q *pipelineQueue) enqueue(ctx context.Context, p *queuedPipeline) error {
	ctx, cancel := context.WithTimeout(ctx, pipelineTimeout)
	defer cancel()
	if q.c.hint(q.c.outage.suspected()) && len(q.c.probe(ctx, targets(p.ops))) > 0 {
		return commit.ErrNotPrepared
	}
	weight := batchWeight(len(p.ops), chunk.Weight(p.ops, op.Size))
	return q.queue.Do(ctx, &contention.Item[*queuedPipeline]{Value: p, Keys: [][]byte{anyPipeline}, Weight: weight})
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
	return res.Results, nil
}
