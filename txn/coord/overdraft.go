package coord

import (
	"context"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// A script that moves a backlog from one collection to another cannot be split by its user, and would
// fail at every attempt if its pages exceeded Options.WorkingBytesMax. So one Job of a node at a time has
// an overdraft: its changed pages may take overdraftFactor times that limit in addition. Other Jobs that
// need it wait. An interactive transaction never gets it, because its client could keep it for minutes.
const overdraftFactor = 4

// overdraftState says whether a transaction has the overdraft.
type overdraftState byte

const (
	overdraftDenied overdraftState = iota
	overdraftAllowed
	overdraftHeld
)

// overdraftBytes returns the size of the pages that do not count against the limit.
func (s *workingSet) overdraftBytes() int {
	if s.overdraft != overdraftHeld {
		return 0
	}
	return min(s.pageBytes, overdraftFactor*s.limits.WorkingBytesMax)
}

// chargeUnitBytes is the unit in which a Job's working set is charged. A smaller one is free.
const chargeUnitBytes = 128 << 10

// charge is the part of a client's memory account that covers the working set of its Job. It makes
// concurrent large Jobs wait while they are still small.
type charge struct {
	account *memory.Account // nil until the first charge
	earlier int             // what the account held for a transaction before it
}

// reserve waits until the client's account covers bytes of a Job's working set, up to the limit.
func (t *tx) reserve(ctx context.Context, bytes int) error {
	bytes = min(bytes/chargeUnitBytes*chargeUnitBytes, t.c.o.WorkingBytesMax)
	if bytes == 0 || t.set.overdraft == overdraftDenied {
		return nil
	}
	c := &t.set.charge
	if c.account == nil {
		c.account = router.AccountOf(ctx)
		c.earlier = c.account.Held(memory.Transaction)
	}
	if bytes <= c.account.Held(memory.Transaction) {
		return nil
	}
	err := c.account.Wait(ctx, memory.Transaction, bytes)
	if err != nil {
		return router.MemoryError(err)
	}
	return nil
}

// reservePages charges the written pages, and waits for the overdraft if the pages take half of the limit.
func (t *tx) reservePages(ctx context.Context) error {
	s := &t.set
	if s.overdraft != overdraftAllowed || t.steps != nil || s.pageBytes <= (s.limits.WorkingBytesMax+s.allowed)/2 {
		return t.reserve(ctx, s.bytes)
	}
	// The holder of the overdraft must not wait for the memory of a Job that waits for the overdraft.
	if err := t.reserve(ctx, s.limits.WorkingBytesMax); err != nil {
		return err
	}
	select {
	case t.c.overdraft <- struct{}{}:
		s.overdraft = overdraftHeld
		return nil
	case <-ctx.Done():
		return ErrContended
	}
}

// releaseMemory returns the charge and the overdraft.
func (t *tx) releaseMemory() {
	t.set.charge.account.Set(memory.Transaction, t.set.charge.earlier)
	if t.set.overdraft == overdraftHeld {
		<-t.c.overdraft
	}
}

// resultLimit returns the limit for the results of one call of Do. A script may read as much of a
// collection with one command as it may write. The client's memory account covers that result.
func (t *tx) resultLimit(ops []op.Op) int {
	if len(ops) == 1 && !t.interactive && op.Is(ops[0], op.Paged) {
		return overdraftFactor * t.c.o.WorkingBytesMax
	}
	return t.c.o.WorkingBytesMax
}
