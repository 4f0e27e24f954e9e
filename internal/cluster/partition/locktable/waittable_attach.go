package locktable

import (
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A waiter with a lease requests an interim hold (see op.LockAcquire). If the partition owns the
// lease too, the table proposes the attachment and the final hold as one operation instead. The state
// machine rejects that with Moved if a split comes first, and grants nothing if the lease has ended.

// Attached reports whether the grant for an interim request is already attached to its lease.
func Attached(request *op.LockAcquire, grant *op.Result) bool {
	return grant.Done && grant.TS == op.Timestamp(request.Lease)
}

// operation returns what to propose for a waiter: its LockAcquire if enter is set, and else a LockRenew.
func (w *waitTable) operation(p *waiter, enter bool) op.Op {
	request := p.request
	var o op.Op = &request
	if !enter {
		o = (*op.LockRenew)(&request)
	}
	// A node of release 1.3.0 does not expect the status LeaseEnded from a wait.
	if request.Lease == 0 || p.leaseFull || w.version() < op.V5 || !w.owns(request.Lease.Name().Key) {
		return o
	}
	request.TTLMilli = 0
	// The waiter's node has checked that the lease belongs to the client's user.
	attach := &op.LeaseAttach{Member: op.Member{ID: request.Lease, Name: op.Holder(request.Name, request.Owner)}, Caller: op.Caller{Admin: true}}
	return &op.Multi{Ops: []op.Op{attach, o}}
}

// lockResults converts the results of a batch of waitTable.operation to those of the lock requests.
func lockResults(waiters []*waiter, batch fsm.RequestBatch, results []op.Result) []op.Result {
	results = slices.Clone(results)
	for i, p := range waiters {
		switch r := results[i]; {
		case batch[i].Kind() != op.KindMulti || r.Status != op.OK:
		case r.Done:
			results[i] = r.Sub[1]
			results[i].TS = op.Timestamp(p.request.Lease) // See Attached.
		case r.Sub[0].Status == op.LeaseFull:
			p.leaseFull = true
			results[i] = op.Result{Status: op.Again}
		default:
			results[i] = op.Result{Status: r.Sub[0].Status}
		}
	}
	return results
}
