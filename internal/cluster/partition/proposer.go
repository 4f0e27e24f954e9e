package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// proposer turns queued request batches into log entries and delivers their results. The propose
// goroutine builds and proposes entries; the complete goroutine waits for them in order.
type proposer struct {
	*core
	queue     *queue
	turns     turnTable
	appending appendGate
	entries   chan entry // entries in flight, oldest first
	inDoubt   inDoubtTracker
	// resolving counts the goroutines that wait for the outcome of an in-doubt entry.
	resolving sync.WaitGroup
	// annotate adds what only the leader knows to the results of a request batch.
	annotate func(ops []op.Op, results []op.Result)

	// distantOracle is set if the latest timestamps took a slow link. Only the propose goroutine uses it.
	distantOracle bool
	// Only the propose goroutine uses these; see deferExpiries.
	oracleFailed bool
	expiriesFrom time.Duration
}

// entry is a log entry in flight, with its request batches.
type entry struct {
	batches  []*Pending
	taken    []*Pending // as queue.take returned them
	proposal raftgroup.Proposal
	data     []byte
	admitted bool
	proposed time.Duration // on the monotonic clock
	spacing  time.Duration // how long the next entry waits at least
	tracked  *trackedEntry // nil if the entry has no timestamps
}

func (pr *proposer) submit(p *Pending) (*Pending, error) {
	if pr.term.Load() == 0 || !p.whenFrozen && pr.frozen() {
		return nil, ErrNotLeader
	}
	p.done = make(chan struct{})
	for _, o := range p.ops {
		p.timestamps += op.Timestamps(o)
	}
	if err := pr.turns.admit(p); err != nil {
		return nil, err
	}
	return p, nil
}

// propose turns queued batches into log entries until the queue is stopped.
func (pr *proposer) propose() {
	defer close(pr.entries)
	for {
		pr.appending.wait()
		taken := pr.queue.take()
		if len(taken) == 0 {
			return
		}
		batches := slices.Clone(taken)
		e, err := pr.proposeEntry(batches)
		if err != nil {
			pr.queue.forget(taken)
			fail(batches, err)
			continue
		}
		e.taken = taken
		pr.entries <- e
		if e.spacing > 0 {
			clock.Pause(pr.ctx, e.spacing)
		}
	}
}

// overlapOps is the backlog from which the next entry is replicated while the previous one is
// applied. A smaller one waits, so that more requests share the entry.
const overlapOps = 128

// committed is called for each entry before it is applied.
func (pr *proposer) committed(data []byte) {
	if pr.queue.waiting() >= overlapOps {
		pr.appending.end(data)
	}
}

// requestIDBytes is the approximate encoded size of a request id.
const requestIDBytes = 20

func (pr *proposer) proposeEntry(batches []*Pending) (entry, error) {
	term := pr.term.Load()
	if term == 0 {
		return entry{}, ErrNotLeader
	}
	timestamps := 0
	for _, p := range batches {
		timestamps += p.timestamps
	}
	first, err := pr.allocateTimestamps(term, timestamps)
	if err != nil {
		pr.oracleFailed = true
		return entry{}, err
	}
	pr.deferExpiries(batches)
	batches = notWithdrawn(batches)
	ops, bytes, count := 0, 32, 0
	var requestIDs []fsm.RequestID
	for _, p := range batches {
		if p.requestID != nil {
			p.requestID.First, p.requestID.Batches = count, p.batches
			requestIDs = append(requestIDs, *p.requestID)
			bytes += requestIDBytes
		}
		count += p.batches
		ops += len(p.ops)
		bytes += len(p.encoded)
	}
	data := fsm.AppendHeader(make([]byte, 0, bytes), pr.mark(batches), term, first, pr.tenureMilli(term), count)
	for _, p := range batches {
		data = append(data, p.encoded...)
		p.encoded = nil
	}
	data = fsm.AppendRequestIDs(data, requestIDs)
	pr.stats.entries.Add(1)
	if all := pr.stats.ops.Add(uint64(ops)); ops > 0 {
		pr.load.sample(all-uint64(ops), all, batches[all%uint64(len(batches))].ops)
	}
	tracked := pr.inDoubt.begin(first, term, pr.machine.Restores())
	e := entry{batches: batches, data: data, admitted: first > 0, proposed: pr.cfg.Clock.Mono(), tracked: tracked}
	if !pr.distantOracle { // Otherwise the requests for timestamps space the entries.
		e.spacing = pr.group.ProposalSpacing()
	}
	pr.appending.begin(data, pr.distantOracle || e.spacing > 0)
	e.proposal = pr.group.Propose(data)
	return e, nil
}

// renewalGrace is how long clients have to renew their leases after an outage of the oracle.
const renewalGrace = time.Second

// deferExpiries withdraws the expiries among batches for renewalGrace after the oracle has returned.
// The outage has failed all renewals, and the expiries would be ahead of their retries in the queue.
// The leader proposes a withdrawn expiry again after expireRetry.
func (pr *proposer) deferExpiries(batches []*Pending) {
	if pr.oracleFailed {
		pr.oracleFailed, pr.expiriesFrom = false, pr.cfg.Clock.Mono()+renewalGrace
	}
	if pr.expiriesFrom == 0 || pr.cfg.Clock.Mono() >= pr.expiriesFrom {
		pr.expiriesFrom = 0
		return
	}
	for _, p := range batches {
		if p.expiry {
			p.Withdraw()
		}
	}
}

// notWithdrawn returns the batches that have not been withdrawn, and prevents their withdrawal.
func notWithdrawn(batches []*Pending) []*Pending {
	return slices.DeleteFunc(batches, func(p *Pending) bool {
		withdrawn := !p.stage.CompareAndSwap(stageQueued, stageProposed)
		if withdrawn {
			p.err = ErrNotLeader
			close(p.done) // A turn may be waiting for it.
		}
		return withdrawn
	})
}

// allocateTimestamps allocates n timestamps above the max read timestamp and registers the entry as
// in flight.
func (pr *proposer) allocateTimestamps(term uint64, n int) (op.Timestamp, error) {
	if pr.cfg.Timestamps == nil {
		return 0, nil
	}
	t := LeaderEpoch{pr.cfg.ID, term, pr.machine.State().Epoch}
	first, ok := pr.cfg.Host.LocalTimestamps(t, n)
	if pr.distantOracle = !ok && !pr.cfg.Host.OracleIsNear(); ok && pr.maxRead.admit(first) {
		return first, nil
	}
	for {
		first, err := pr.cfg.Timestamps.Next(pr.ctx, n)
		if err != nil {
			return 0, errors.Join(ErrNoTimestamp, err)
		}
		if pr.maxRead.admit(first) {
			return first, nil
		}
	}
}

// complete waits for the entries in flight, in order, and delivers their results.
func (pr *proposer) complete() {
	for e := range pr.entries {
		_, result, err := e.proposal.Wait(context.Background())
		pr.appending.completed(e.data)
		pr.queue.forget(e.taken)
		if e.admitted {
			pr.maxRead.end()
		}
		switch {
		case err == nil:
			pr.inDoubt.end(e.tracked)
			pr.deliver(e.batches, result.([]op.Result))
			pr.cfg.Metrics.Commit.Observe(pr.cfg.Clock.Mono() - e.proposed)
		case errors.Is(err, raftgroup.ErrNotProposed):
			pr.inDoubt.end(e.tracked)
			fail(e.batches, ErrNotLeader)
		default:
			pr.resolving.Go(func() { pr.finishInDoubt(e, err) })
		}
	}
	pr.resolving.Wait()
}

// finishInDoubt finishes the batches of an entry that Raft has lost track of.
func (pr *proposer) finishInDoubt(e entry, cause error) {
	results, err := pr.awaitOutcome(e, cause)
	if err != nil {
		fail(e.batches, err)
		return
	}
	pr.deliver(e.batches, results)
}

func (pr *proposer) deliver(batches []*Pending, results []op.Result) {
	pr.queue.noticeIntents(results)
	for _, p := range batches {
		n := len(p.ops)
		pr.annotate(p.ops, results[:n])
		p.finish(results[:n:n], nil)
		results = results[n:]
	}
}

func fail(batches []*Pending, err error) {
	for _, p := range batches {
		p.finish(nil, err)
	}
}

// submitAsync submits a batch for the wait table without blocking. ended is called on the goroutine
// that completes entries. If it is nil, a batch that fails here is rerouted to the current leader.
func (pr *proposer) submitAsync(u fsm.RequestBatch, ended func([]op.Result, error)) error {
	alone := ended == nil
	if alone {
		ended = func(results []op.Result, err error) { pr.rerouteIfFailed(u, results, err) }
	}
	p := newPending(u)
	p.onDone = ended
	_, err := pr.submit(p)
	if alone && err != nil {
		pr.rerouteIfFailed(u, nil, err)
	}
	return err
}

// rerouteIfFailed sends a batch to the current leader unless it was applied here.
func (pr *proposer) rerouteIfFailed(u fsm.RequestBatch, results []op.Result, err error) {
	if err != nil || results[0].Status.Retryable() {
		pr.cfg.Host.Reroute(u)
	}
}

// writeWhenFrozen writes a Freeze or Unfreeze and fails unless it is Done.
func (pr *proposer) writeWhenFrozen(ctx context.Context, o op.Op) error {
	p := newPending(fsm.RequestBatch{o})
	p.whenFrozen = true
	if _, err := pr.submit(p); err != nil {
		return err
	}
	results, err := p.Await(ctx)
	if err == nil && !results[0].Done {
		err = fmt.Errorf("partition %d rejected %s at epoch %d", pr.cfg.ID, o.Kind().Info().Name, results[0].Rev)
	}
	return err
}
