package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/tests/checker/history"
	"kahuna/tests/workload"
)

// newWorkload returns a workload whose keys alternate between the two partitions. Only a leader
// accepts an operation, so the clients try every node.
func newWorkload(seed uint64) *workload.Workload {
	load := workload.New("", seed)
	load.Pause, load.Failover = 40*time.Millisecond, true
	load.Registers, load.Counters, load.Sequences, load.Locks = spread("r", 4), spread("c", 2), spread("s", 2), spread("l", 4)
	return load
}

func spread(prefix string, n int) (keys []string) {
	for i := 0; len(keys) < n; i++ {
		if key := prefix + strconv.Itoa(i); partitionOf([]byte(key)) == uint32(1+len(keys)%2) {
			keys = append(keys, key)
		}
	}
	return keys
}

// startClient starts a client of the mixed workload that also writes batches and reads history.
func (w *world) startClient() {
	var targets []workload.Target
	for _, n := range w.nodes {
		targets = append(targets, n)
	}
	var past []op.Timestamp
	w.load.Go(w.load.NewClient(targets...), w.load.Pause, func(c *workload.Client) {
		switch n, key := c.Rng.IntN(100), c.Pick(w.load.Registers); {
		case n < 36:
			c.Register()
		case n < 40:
			w.record(c, 0, &op.Set{Key: key, Value: c.Unique("v")}, &op.Set{Key: key, Value: c.Unique("v")})
		case n < 50:
			if len(past) == 0 || c.Rng.IntN(4) > 0 {
				at, err := w.oracle.Next(context.Background(), 1)
				if err != nil {
					return
				}
				past = append(past, at)
			}
			w.record(c, past[len(past)-1-c.Rng.IntN(min(len(past), 20))], &op.Get{Key: key})
		case n < 72:
			c.Lock()
		case n < 86:
			c.Sequence()
		default:
			c.Counter()
		}
	})
}

// record runs one batch, at a past timestamp if at is not 0, and records its operations.
func (w *world) record(c *workload.Client, at op.Timestamp, ops ...op.Op) {
	c.Try(func(t workload.Target) workload.Outcome {
		call := w.load.Now()
		results, end := t.(*node).batch(at, ops)
		if end == workload.Unknown && ops[0].ReadOnly() {
			return workload.Rejected
		}
		for k, o := range ops {
			res, end := w.result(results, k, end)
			w.load.Record(&history.Event{Client: c.ID, Node: t.Name(), Op: o, At: at, Call: call}, res, end)
		}
		return end
	})
}

// Name implements workload.Target.
func (n *node) Name() string { return n.id }

// Do implements workload.Target.
func (n *node) Do(o op.Op) (op.Result, workload.Outcome) {
	results, end := n.batch(0, []op.Op{o})
	return n.w.result(results, 0, end)
}

// batch runs reads or writes of one partition on the node's replica.
func (n *node) batch(at op.Timestamp, ops []op.Op) (results []op.Result, end workload.Outcome) {
	i := n.enter()
	if i == nil {
		return nil, workload.Rejected
	}
	defer i.calls.Done()
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	var err error
	if r := i.replicas[partitionOf(ops[0].Target().Key)]; ops[0].ReadOnly() {
		results, err = r.Read(ctx, cmp.Or(at, mvcc.Latest), ops)
	} else {
		results, err = r.Write(ctx, ops)
	}
	if end = classify(err); end == workload.Acked && i.dead.Load() {
		return nil, workload.Unknown // a killed node cannot reply
	}
	return results, end
}

// classify returns the outcome that an error of package partition implies.
func classify(err error) workload.Outcome {
	switch {
	case err == nil:
		return workload.Acked
	case errors.Is(err, partition.ErrUncertain):
		return workload.Unknown
	case errors.Is(err, partition.ErrNotLeader), errors.Is(err, partition.ErrQueueFull), errors.Is(err, partition.ErrStopped), errors.Is(err, partition.ErrNoTimestamp):
		return workload.Rejected
	}
	return workload.Unknown
}

// result returns the result and outcome of operation k of a batch.
func (w *world) result(results []op.Result, k int, end workload.Outcome) (op.Result, workload.Outcome) {
	if end != workload.Acked {
		return op.Result{}, end
	}
	status := results[k].Status
	if status == op.Moved || status == op.Blocked { // there are no splits and no transactions here
		w.fail(fmt.Errorf("an operation ended with status %d", status))
	}
	if status.Retryable() {
		return op.Result{}, workload.Rejected
	}
	return results[k], end
}
