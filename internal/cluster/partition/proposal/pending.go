// Package proposal holds a partition's writes from their submission at the leader until they have
// results. A Queue groups them into log entries.
package proposal

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Package partition documents these errors.
var (
	ErrNotLeader = errors.New("this node is not the partition leader")
	ErrQueueFull = errors.New("the partition's write queue is full")
	ErrUncertain = errors.New("the outcome of the write is unknown")
)

// ErrTimestampRefused means that Pending.AcceptsTimestamp returned false. Nothing was changed.
var ErrTimestampRefused = errors.New("the write has refused the timestamp of its log entry")

// TimestampCheck tests a timestamp that the oracle has allocated between two local times.
type TimestampCheck func(ts op.Timestamp, asked, received time.Time) bool

// Pending is a submitted request batch, or several that share a request id. The submitter may set
// the exported fields before it queues the request. Afterwards they belong to the proposer.
type Pending struct {
	Ops        fsm.RequestBatch // the operations of all batches
	Batches    int
	Encoded    []byte
	RequestID  *fsm.RequestID // nil for a local write
	WhenFrozen bool           // accepted even if the partition is frozen
	Expiry     bool           // ends a lease that has run out
	Urgent     bool           // overtakes the ordinary batches; see Queue
	Latched    bool           // was submitted behind a transaction that holds one of its keys
	// AcceptsTimestamp, unless it is nil, must accept the first timestamp of the request's log entry.
	AcceptsTimestamp TimestampCheck
	// OnDone is called by Finish. Only the replica's own requests have it.
	OnDone func([]op.Result, error)

	state   atomic.Int32
	results []op.Result
	err     error
	done    chan struct{}
}

// The states of a Pending.
const (
	stateQueued    int32 = iota // can still be withdrawn
	stateProposed               // proposed, or about to be
	stateWithdrawn              // will not be proposed
)

// New returns the request for one batch.
func New(u fsm.RequestBatch) *Pending {
	return &Pending{Ops: u, Batches: 1, Encoded: fsm.AppendBatch(nil, u), done: make(chan struct{})}
}

// Forwarded returns the request for batches that another node has encoded.
func Forwarded(batches []fsm.RequestBatch, encoded []byte, id fsm.RequestID) *Pending {
	return &Pending{Ops: slices.Concat(batches...), Batches: len(batches), Encoded: encoded, RequestID: &id, done: make(chan struct{})}
}

// Timestamps returns the number of timestamps that the request needs. An empty request takes one.
func (p *Pending) Timestamps() (n int) {
	for _, o := range p.Ops {
		n += op.Timestamps(o)
	}
	return max(n, 1)
}

// Replace replaces the operations of a request that is not queued by as many others.
func (p *Pending) Replace(ops fsm.RequestBatch) {
	p.Ops = ops
	p.encode(ops)
}

// Reject makes the selected operations end with a status instead of being applied. Only the proposer may call it. It
// leaves Ops alone, which other goroutines read.
func (p *Pending) Reject(status op.Status, selected func(op.Op) bool) {
	if ops, changed := rejecting(p.Ops, status, selected); changed {
		p.encode(ops)
	}
}

// rejecting returns ops, or a copy with an op.Reject in the place of each selected operation.
func rejecting(ops []op.Op, status op.Status, selected func(op.Op) bool) (_ []op.Op, changed bool) {
	for i, o := range ops {
		if !selected(o) {
			continue
		}
		if !changed {
			ops, changed = slices.Clone(ops), true
		}
		ops[i] = &op.Reject{Status: status}
	}
	return ops, changed
}

// encode replaces the operations in Encoded by as many others.
func (p *Pending) encode(ops fsm.RequestBatch) {
	rest := p.Encoded
	p.Encoded = nil
	for range p.Batches {
		var old fsm.RequestBatch
		old, rest, _ = fsm.DecodeBatch(rest) // Only the length is needed.
		p.Encoded = fsm.AppendBatch(p.Encoded, ops[:len(old)])
		ops = ops[len(old):]
	}
}

// Rejecting returns a copy of p in which the selected operations end with a status instead of being
// applied. Finishing the copy finishes p.
func (p *Pending) Rejecting(status op.Status, selected func(op.Op) bool) *Pending {
	c := &Pending{Batches: p.Batches, Encoded: p.Encoded, RequestID: p.RequestID, Urgent: p.Urgent, OnDone: p.Finish, done: make(chan struct{})}
	if !p.state.CompareAndSwap(stateQueued, stateProposed) {
		c.state.Store(stateWithdrawn)
	}
	ops, _ := rejecting(p.Ops, status, selected)
	c.Replace(ops)
	return c
}

// Withdraw cancels the request if it has not been proposed, and reports whether it did. A withdrawn
// request changes nothing, and Done may never be closed.
func (p *Pending) Withdraw() bool { return p.state.CompareAndSwap(stateQueued, stateWithdrawn) }

// DropRefusing ends the requests that do not accept a timestamp, and returns the others.
func DropRefusing(batches []*Pending, ts op.Timestamp, asked, received time.Time) []*Pending {
	return slices.DeleteFunc(batches, func(p *Pending) bool {
		refuses := p.AcceptsTimestamp != nil && !p.AcceptsTimestamp(ts, asked, received)
		if refuses {
			p.Finish(nil, ErrTimestampRefused)
		}
		return refuses
	})
}

// DropWithdrawn returns the requests that have not been withdrawn, and prevents their withdrawal.
func DropWithdrawn(batches []*Pending) []*Pending {
	return slices.DeleteFunc(batches, func(p *Pending) bool {
		withdrawn := !p.state.CompareAndSwap(stateQueued, stateProposed)
		if withdrawn {
			p.finishWithdrawn()
		}
		return withdrawn
	})
}

// finishWithdrawn ends a withdrawn request without calling OnDone.
func (p *Pending) finishWithdrawn() {
	p.err = ErrNotLeader
	close(p.done) // The holder of a latch may be waiting for it.
}

// Done returns a channel that is closed when the request has finished.
func (p *Pending) Done() <-chan struct{} { return p.done }

// Result returns one result per operation, or an error. Call it only after Done is closed.
func (p *Pending) Result() ([]op.Result, error) { return p.results, p.err }

// Await waits for the results. If ctx ends first, it returns the error of Abandon.
func (p *Pending) Await(ctx context.Context) ([]op.Result, error) {
	select {
	case <-p.done:
		return p.results, p.err
	case <-ctx.Done():
		return nil, Abandon(p)
	}
}

// Abandon gives up on a request. It returns ErrNotLeader if the request could be withdrawn, and
// ErrUncertain otherwise.
func Abandon(p interface{ Withdraw() bool }) error {
	if p.Withdraw() {
		return ErrNotLeader
	}
	return ErrUncertain
}

// Finish ends the request with its results or an error.
func (p *Pending) Finish(results []op.Result, err error) {
	p.results, p.err = results, err
	close(p.done)
	if p.OnDone != nil {
		p.OnDone(results, err)
	}
}
