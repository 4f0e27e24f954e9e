package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// proposer turns queued request batches into log entries and delivers their results. The propose
// goroutine builds and proposes entries; the complete goroutine waits for them in order.
type proposer struct {
	*core
	queue     *proposal.Queue
	latches   *keyqueue.Latches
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
	batches  []*proposal.Pending
	taken    []*proposal.Pending // as Queue.Take returned them
	raft     raftgroup.Proposal
	data     []byte
	admitted bool
	proposed time.Duration // on the monotonic clock
	spacing  time.Duration // how long the next entry waits at least
	tracked  *trackedEntry // nil if the entry has no timestamps
}

// submit queues a request for the log, behind any transactions that hold its keys.
func (pr *proposer) submit(p *proposal.Pending) error {
	if pr.term.Load() == 0 || !p.WhenFrozen && pr.Frozen() {
		return ErrNotLeader
	}
	return pr.latches.Admit(p)
}

// propose turns queued batches into log entries until the queue is stopped.
func (pr *proposer) propose() {
	defer close(pr.entries)
	for {
		pr.appending.wait()
		taken := pr.queue.Take()
		if len(taken) == 0 {
			return
		}
		batches := slices.Clone(taken)
		e, err := pr.proposeEntry(batches)
		if err != nil {
			pr.queue.Forget(taken)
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
	if pr.queue.Waiting() >= overlapOps {
		pr.appending.end(data)
	}
}

// requestIDBytes is the approximate encoded size of a request id.
const requestIDBytes = 20

func (pr *proposer) proposeEntry(batches []*proposal.Pending) (entry, error) {
	term := pr.term.Load()
	if term == 0 {
		return entry{}, ErrNotLeader
	}
	timestamps := 0
	for _, p := range batches {
		timestamps += p.Timestamps()
	}
	asked := time.Now()
	first, err := pr.allocateTimestamps(term, timestamps)
	if err != nil {
		pr.oracleFailed = true
		return entry{}, err
	}
	pr.deferExpiries(batches)
	batches = proposal.DropWithdrawn(batches)
	batches = proposal.DropRefusing(batches, first, asked, time.Now())
	ops, bytes, count := 0, 32, 0
	var requestIDs []fsm.RequestID
	for _, p := range batches {
		if p.RequestID != nil {
			p.RequestID.First, p.RequestID.Batches = count, p.Batches
			requestIDs = append(requestIDs, *p.RequestID)
			bytes += requestIDBytes
		}
		count += p.Batches
		ops += len(p.Ops)
		bytes += len(p.Encoded)
	}
	data := fsm.AppendHeader(make([]byte, 0, bytes), pr.entryVersion(batches), term, first, pr.servedMilli(term), count)
	for _, p := range batches {
		data = append(data, p.Encoded...)
		p.Encoded = nil
	}
	data = fsm.AppendRequestIDs(data, requestIDs)
	pr.stats.entries.Add(1)
	all := pr.stats.ops.Add(uint64(ops))
	if ops > 0 {
		pr.load.sample(all-uint64(ops), all, batches[all%uint64(len(batches))].Ops)
	}
	tracked := pr.inDoubt.begin(first, term, pr.machine.Restores())
	e := entry{batches: batches, data: data, admitted: first > 0, proposed: pr.cfg.Clock.Mono(), tracked: tracked}
	if !pr.distantOracle { // Otherwise the requests for timestamps space the entries.
		e.spacing = pr.group.ProposalSpacing()
	}
	pr.appending.begin(data, pr.distantOracle || e.spacing > 0)
	e.raft = pr.group.Propose(data)
	return e, nil
}

// renewalGrace is how long clients have to renew their leases after an outage of the oracle.
const renewalGrace = time.Second

// deferExpiries withdraws the expiries among batches for renewalGrace after the oracle has returned.
// The outage has failed all renewals, and the expiries would be ahead of their retries in the queue.
// The leader proposes a withdrawn expiry again a little later.
func (pr *proposer) deferExpiries(batches []*proposal.Pending) {
	if pr.oracleFailed {
		pr.oracleFailed, pr.expiriesFrom = false, pr.cfg.Clock.Mono()+renewalGrace
	}
	if pr.expiriesFrom == 0 || pr.cfg.Clock.Mono() >= pr.expiriesFrom {
		pr.expiriesFrom = 0
		return
	}
	for _, p := range batches {
		if p.Expiry {
			p.Withdraw()
		}
	}
}

// allocateTimestamps allocates n timestamps above the max read timestamp and registers the entry as
// in flight.
func (pr *proposer) allocateTimestamps(term uint64, n int) (op.Timestamp, error) {
	if pr.cfg.Timestamps == nil {
		return 0, nil
	}
	first, ok := pr.cfg.Host.LocalTimestamps(pr.leaderEpoch(term), n)
	pr.distantOracle = !ok && !pr.cfg.Host.OracleIsNear()
	if ok && pr.maxRead.admit(first) {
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
		_, result, err := e.raft.Wait(context.Background())
		pr.appending.completed(e.data)
		pr.queue.Forget(e.taken)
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

func (pr *proposer) deliver(batches []*proposal.Pending, results []op.Result) {
	pr.queue.NoticeIntents(results)
	for _, p := range batches {
		n := len(p.Ops)
		pr.annotate(p.Ops, results[:n])
		p.Finish(results[:n:n], nil)
		results = results[n:]
	}
}

func fail(batches []*proposal.Pending, err error) {
	for _, p := range batches {
		p.Finish(nil, err)
	}
}

// writeWhenFrozen writes a Freeze or Unfreeze and fails unless it is Done.
func (pr *proposer) writeWhenFrozen(ctx context.Context, o op.Op) error {
	p := proposal.New(fsm.RequestBatch{o})
	p.WhenFrozen = true
	if err := pr.submit(p); err != nil {
		return err
	}
	results, err := p.Await(ctx)
	if err == nil && !results[0].Done {
		err = fmt.Errorf("partition %d rejected %s at epoch %d", pr.cfg.ID, o.Kind().Info().Name, results[0].Rev)
		if pr.machine.Flushing() {
			err = fmt.Errorf("%w: it is deleting flushed keys; try again later", err)
		}
	}
	return err
}
