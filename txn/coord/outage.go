package coord

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// outage is a node's suspicion that some keys are unavailable, or held by a slow transaction. A commit that several
// clients share waits for such a key even if only one of them needs it. So when the suspicion begins, all that wait
// for such a commit leave their queues. While it lasts, they probe their keys before they enter a queue, and
// contended pipelines wait only for those with which they share a key. A false suspicion costs only time.
type outage struct {
	begin   func() // is called when a suspicion begins
	pace    *pace.Meter
	overdue atomic.Int32 // the running commits and probes that have exceeded outageDelay
	until   atomic.Pointer[time.Time]
}

const (
	// outageDelay is the duration from which a shared commit or a probe raises the suspicion, in addition to the
	// time for a commit.
	outageDelay = 900 * time.Millisecond
	// outageMemory is how long the suspicion outlasts its cause.
	outageMemory = 10 * time.Second

	// A commit that ends with one of these timeouts has raised the suspicion.
	_ = uint64(min(prefetchTimeout, pipelineTimeout, keyqueue.RemoteTTL/2) - outageDelay - 1)
)

func (o *outage) suspected() bool {
	until := o.until.Load()
	return o.overdue.Load() > 0 || until != nil && time.Now().Before(*until)
}

// watch raises the suspicion unless the caller calls done within outageDelay.
func (o *outage) watch() (done func()) {
	timer := time.AfterFunc(outageDelay+o.pace.Commit(), func() {
		begins := !o.suspected()
		o.overdue.Add(1)
		if begins {
			o.begin()
		}
	})
	return func() {
		if !timer.Stop() {
			o.until.Store(new(time.Now().Add(outageMemory)))
			o.overdue.Add(-1)
		}
	}
}

// unavailable is what probes have found.
type unavailable struct {
	keys   map[string]error // nil before the first probe
	oracle error
}

// check returns the error of a command on keys, or nil if it can run. A write also needs the oracle.
func (u *unavailable) check(write bool, keys [][]byte) (err error) {
	for _, key := range keys {
		err = cmp.Or(err, u.keys[string(key)])
	}
	if write {
		return cmp.Or(err, u.oracle)
	}
	return err
}

// probe adds the unavailable ones among names to u, and with write also the oracle. A name is unavailable if its
// partition is, or if it has an intent whose outcome only such a partition knows. probe does not wait for running
// transactions. It uses what is left of the request timeout since began, but at least outageDelay.
func (c *Coordinator) probe(ctx context.Context, u *unavailable, began time.Time, write bool, names []op.Name) {
	defer c.outage.watch()()
	left := max(c.router.Timeout()-time.Since(began), outageDelay)
	ctx, cancel := pace.WithTimeout(router.WithMeter(ctx, nil), left, c.router.Pace().Contention)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	if write && u.oracle == nil {
		asking.Go(func() {
			if _, err := c.router.Now(ctx, 1); errors.Is(err, router.ErrClusterDown) {
				u.oracle = err
			}
		})
	}
	if u.keys == nil {
		u.keys = map[string]error{}
	}
	var reads []op.Op
	for _, name := range names {
		if u.keys[string(name.Key)] == nil {
			reads = append(reads, &op.Version{Name: name})
		}
	}
	for i, out := range c.router.Try(ctx, reads) {
		if out.Err != nil {
			u.keys[string(reads[i].Target().Key)] = out.Err
		}
	}
}

// awaitKeys returns an error unless a transaction on keys can run.
func (c *Coordinator) awaitKeys(ctx context.Context, began time.Time, keys [][]byte) error {
	var u unavailable
	c.probe(ctx, &u, began, true, expectedNames(keys, false))
	return u.check(true, keys)
}
