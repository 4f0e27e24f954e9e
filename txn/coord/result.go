package coord

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/router"
	"kahuna/internal/state/collection"
)

// pendingResult is the memory of an operation that passes over the pages of a collection and builds its
// result from them. The client is charged for that result and for the last few pages. Other operations
// are charged for all pages that they read.
type pendingResult struct {
	memory *router.Reservation // nil until the operation has called Expect
	bytes  int                 // reserved for the result
}

// passedBytesMax is the size at which such an operation drops the pages that it has passed. It is also
// the unit in which the reservation grows.
const passedBytesMax = 1 << 20

// Expect implements collection.Remote.
func (v view) Expect(bytes int) error {
	t, r := v.t, &v.t.set.pages.result
	if t.resultBytesMax > 0 && bytes > t.resultBytesMax {
		return t.resultsTooLarge()
	}
	if r.memory == nil {
		r.memory = router.Reserve(v.ctx)
	}
	if bytes < r.bytes+passedBytesMax || t.leader != nil {
		return nil
	}
	r.bytes = bytes
	return r.explain(r.memory.Resize(v.ctx, bytes+passedBytesMax))
}

// dropPassed frees the cached pages if the operation has passed them.
func (c *pageCache) dropPassed(ctx context.Context) error {
	r := &c.result
	if r.memory == nil || c.bytes <= passedBytesMax {
		return nil
	}
	c.clear()
	return r.explain(r.memory.Resize(ctx, r.bytes))
}

// explain returns collection.ErrReadLimit if err means that a connection cannot hold the result.
func (r *pendingResult) explain(err error) error {
	if r.bytes > 0 && errors.Is(err, memory.ErrTooLarge) {
		return collection.ErrReadLimit
	}
	return err
}

func (t *tx) resultsTooLarge() error {
	return fmt.Errorf("%w: the transaction is too large (its replies exceed %d bytes; see transaction-bytes-max)", errTooLarge, t.resultBytesMax)
}
