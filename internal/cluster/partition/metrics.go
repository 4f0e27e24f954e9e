package partition

import (
	"sync/atomic"

	"kahuna/internal/base/histogram"
)

// Metrics accumulates what leaders measure. The replicas of a node share one, so that the values
// do not fall when a replica is removed.
type Metrics struct {
	Commit   histogram.Durations // from proposing a log entry until it is applied
	LockWait histogram.Durations // from joining a lock's queue until the grant
	LockHold histogram.Durations // from the grant of a lock until the hold ends

	LockExpiries  atomic.Uint64 // holds that ran out
	LeaseExpiries atomic.Uint64 // leases of LEASE GRANT that ran out
}

// Held returns the numbers of held locks and of leases if this replica leads, and otherwise zeros.
func (r *Replica) Held() (locks, leases int) {
	l := r.locks.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.byLock), l.records
}
