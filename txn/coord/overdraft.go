package coord

import (
	"context"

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

// acquireOverdraft waits for the overdraft if the pages take half of the limit.
func (t *tx) acquireOverdraft(ctx context.Context) error {
	s := &t.set
	if s.overdraft != overdraftAllowed || t.steps != nil || s.pageBytes <= (s.limits.WorkingBytesMax+s.allowed)/2 {
		return nil
	}
	select {
	case t.c.overdraft <- struct{}{}:
		s.overdraft = overdraftHeld
		return nil
	case <-ctx.Done():
		return ErrContended
	}
}

func (t *tx) releaseOverdraft() {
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
