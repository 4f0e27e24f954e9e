package coord

import (
	"context"
	"sync/atomic"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/op"
)

// outage is a node's suspicion that a partition is unavailable. A commit that several clients share would wait for
// that partition even if only one of them needs it. During the suspicion, jobs and pipelines therefore probe their
// partitions before they share a commit. A false suspicion costs only these probes.
type outage struct{ until atomic.Pointer[time.Time] }

const (
	// outageDelay is the duration from which a shared commit or a probe raises the suspicion. It is just below
	// prefetchTimeout and pipelineTimeout.
	outageDelay = 900 * time.Millisecond
	// outageMemory is how long the suspicion lasts. It exceeds the time that a probe takes to fail.
	outageMemory = 10 * time.Second
)

func (o *outage) suspected() bool {
	until := o.until.Load()
	return until != nil && time.Now().Before(*until)
}

// watch raises the suspicion unless the caller stops the timer within outageDelay.
func (o *outage) watch() *time.Timer {
	return time.AfterFunc(outageDelay, func() { o.until.Store(new(time.Now().Add(outageMemory))) })
}

// probe returns the errors of the partitions of names that do not respond. It asks all at once.
func (c *Coordinator) probe(ctx context.Context, names []op.Name) map[uint32]error {
	if len(names) == 0 {
		return nil
	}
	defer c.outage.watch().Stop()
	var reads []op.Op
	for _, part := range chunk.ByID(names, c.router.Partition) {
		reads = append(reads, &op.TxnRead{Primary: part[0]})
	}
	down := map[uint32]error{}
	for i, out := range c.router.Do(ctx, reads) {
		if out.Err != nil {
			down[c.router.Partition(reads[i].Target())] = out.Err
		}
	}
	return down
}

// awaitPartitions returns an error unless all partitions of keys respond.
func (c *Coordinator) awaitPartitions(ctx context.Context, keys [][]byte) error {
	for _, err := range c.probe(ctx, keyNames(keys)) {
		return err
	}
	return nil
}
