package coord

import (
	"context"
	"errors"

	"kahuna/internal/base/chunk"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/contention"
)

// queuedPipeline is a short pipeline in Coordinator.pipelines. Those of a node's connections are concurrent, so they may
// form one pipeline. They then cannot conflict with each other, and share the prepares, the records and the resolution.
type queuedPipeline struct {
	ops []op.Op
	out []op.Outcome
}

const (
	queuedOpsMax  = op.PipelineOpsMax / 4 // the longest pipeline that shares a commit with others; a longer one gains little
	batchBytesMax = 512 << 10             // limits the size of the commands in a batch
)

// anyPipeline is a key that no command has. Every pipeline in a contention.Queue has it, so that all of them
// form batches, whatever their keys.
var anyPipeline = []byte{}

// batchWeight returns the weight of commands in a contention.Queue whose WeightMax is op.PipelineOpsMax.
func batchWeight(commands, bytes int) int {
	return max(commands, bytes/(batchBytesMax/op.PipelineOpsMax))
}

// errSharedAttempt means that the common commit of several pipelines has failed and changed nothing.
var errSharedAttempt = errors.New("coord: the commit of several pipelines has failed")

// commitQueued makes one attempt to commit a pipeline's commands together with others.
func (c *Coordinator) commitQueued(ctx context.Context, ops []op.Op) ([]op.Outcome, error) {
	p, weight := &queuedPipeline{ops: ops}, batchWeight(len(ops), chunk.Weight(ops, op.Size))
	err := c.pipelines.Do(ctx, &contention.Item[*queuedPipeline]{Value: p, Keys: [][]byte{anyPipeline}, Weight: weight})
	return p.out, err
}

func (c *Coordinator) runQueued(batch []*contention.Item[*queuedPipeline]) {
	defer c.outage.watch()()
	var ops []op.Op
	for _, it := range batch {
		ops = append(ops, it.Value.ops...)
	}
	out, err := c.commitPipelined(c.ctx, ops)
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
	timeout := pipelineTimeout
	if op.AllUrgent(ops) { // One at a time, they would take longer than their locks last.
		timeout = c.o.Deadline
	}
	timeout = c.paced(timeout)
	brief, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	txn, err := c.directTxn(brief, false)
	if err != nil {
		return nil, errNoTimestamp
	}
	res, err := c.driver.Pipelined(ctx, txn, ops, timeout)
	if errors.Is(err, ErrConflict) {
		c.stats.conflicts.Add(1)
		c.contended.Add(writtenKeys(ops))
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
