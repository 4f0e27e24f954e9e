package coord

import (
	"context"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
)

// outage is a node's suspicion that a partition is unavailable. A commit that several clients share would wait for
// that partition even if only one of them needs it. During the suspicion, jobs and pipelines therefore probe their
// keys before they share a commit. A false suspicion costs only these probes.
type outage struct{ until atomic.Pointer[time.Time] }

const (
	// outageDelay is the duration from which a shared commit or a probe raises the suspicion.
	outageDelay = 900 * time.Millisecond
	// outageMemory is how long the suspicion lasts. It exceeds the time that a probe takes to fail.
	outageMemory = 10 * time.Second
)

// A commit that ends with one of these timeouts has raised the suspicion.
const _ = uint64(min(prefetchTimeout, pipelineTimeout) - outageDelay - 1)

func (o *outage) suspected() bool {
	until := o.until.Load()
	return until != nil && time.Now().Before(*until)
}

// watch raises the suspicion unless the caller stops the timer within outageDelay.
func (o *outage) watch() *time.Timer {
	return time.AfterFunc(outageDelay, func() { o.until.Store(new(time.Now().Add(outageMemory))) })
}

// probe returns the errors of the unavailable ones among names, by key. A name is unavailable if its partition is, or if
// it has an intent whose outcome only such a partition knows. probe does not wait for running transactions.
func (c *Coordinator) probe(ctx context.Context, names []op.Name) map[string]error {
	if len(names) == 0 {
		return nil
	}
	defer c.outage.watch().Stop()
	reads := make([]op.Op, len(names))
	for i := range names {
		reads[i] = &op.Version{Name: names[i]}
	}
	unavailable := map[string]error{}
	for i, out := range c.router.Try(ctx, reads) {
		if out.Err != nil {
			unavailable[string(names[i].Key)] = out.Err
		}
	}
	return unavailable
}

// awaitKeys returns an error unless all keys are available.
func (c *Coordinator) awaitKeys(ctx context.Context, keys [][]byte) error {
	for _, err := range c.probe(ctx, expectedNames(keys, false)) {
		return err
	}
	return nil
}
