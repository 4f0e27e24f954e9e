package coord

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/op"
)

// registry holds the open interactive transactions of a node, and the outcomes of the last
// outcomesMax that have ended.
type registry struct {
	mu       sync.Mutex
	closed   bool
	open     map[op.TxnID]*Tx
	outcomes map[op.TxnID]outcome
	ended    []op.TxnID // the keys of outcomes, oldest first
}

const outcomesMax = 4096

// outcome is how a transaction ended on this node. State is 0 if its commit was uncertain.
type outcome struct {
	Status
	wrote bool // it had writes, so its commit has left a record
}

// add registers a transaction and starts its timeout, unless limit transactions are open.
func (r *registry) add(x *Tx, timeout func() time.Duration, limit int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return errStopping
	}
	if len(r.open) >= limit {
		return fmt.Errorf("%w on this node (limit %d): commit or roll back some, or raise transactions-max", ErrTooMany, limit)
	}
	r.open[x.start] = x
	r.expireAfter(x, 0, timeout(), timeout)
	return nil
}

// expireAfter ends a transaction at the age limit, unless its timeout has grown by then because the cluster has slowed
// down. elapsed is its present age. It requires r.mu.
func (r *registry) expireAfter(x *Tx, elapsed, limit time.Duration, timeout func() time.Duration) {
	x.timer = time.AfterFunc(limit-elapsed, func() {
		current := timeout()
		if current <= limit {
			x.abort(timedOut(limit))
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.open[x.start] == x {
			r.expireAfter(x, limit, min(current, limit+time.Second), timeout) // The slowdown may pass.
		}
	})
}

// remove replaces an open transaction by its outcome.
func (r *registry) remove(x *Tx, end outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x.timer.Stop()
	delete(r.open, x.start)
	r.outcomes[x.start] = end
	r.ended = append(r.ended, x.start)
	if len(r.ended) > outcomesMax {
		delete(r.outcomes, r.ended[0])
		r.ended = r.ended[1:]
	}
}

// lookup returns what this node knows of a transaction. State is 0 if it knows nothing.
func (r *registry) lookup(start op.TxnID) outcome {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open[start] != nil {
		return outcome{State: op.TxnPending}
	}
	return r.outcomes[start]
}

// close refuses new transactions and returns the open ones.
func (r *registry) close() []*Tx {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	return slices.Collect(maps.Values(r.open))
}
