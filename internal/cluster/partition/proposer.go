package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/round"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// proposer turns queued request batches into log entries and delivers their results. An entry takes these steps:
//
//  1. When the queue has batches and the appendGate is open, the partition joins the node's next round (Rounds). Requests
//     that arrive while the gate is closed thus share the next entry, with its sync and its messages.
//  2. The round makes a draft, which fixes the entry's place in the log. The draft registers with maxReadTimestamp
//     and gets a ticket, which identifies it there until it has ended.
//  3. The round gets the timestamps of all its drafts from the oracle. If the oracle is distant, the next rounds
//     send their requests meanwhile, so that a round trip does not limit the rate of entries.
//  4. maxReadTimestamp admits these timestamps. If it refuses them, the draft requests others by itself.
//  5. proposeDraft encodes the batches that have not been withdrawn, and gives the entry to Raft. That can block, so
//     steps 4 and 5 run on the partition's own propose goroutine.
//  6. The complete goroutine waits for the entries in log order. It ends each ticket and delivers the results.
//
// Invariants:
//
//   - Drafts reach Raft in the order of their tickets, and their timestamps rise in that order.
//   - No entry has a timestamp at or below that of a read which this leader has already served. That is why a draft
//     registers before it asks the oracle. In the opposite order, a read at a later timestamp could run in between,
//     and would find no entry to wait for.
//   - A batch fails with ErrNotLeader or ErrNoTimestamp only if Raft has never had it. If Raft loses track of an entry,
//     finishInDoubt looks for its outcome.
type proposer struct {
	*core
	queue     *proposal.Queue
	latches   *keyqueue.Latches
	rounds    *Rounds
	appending appendGate
	// turn is the partition's unfinished turn in a round, or nil.
	turn atomic.Pointer[round.Turn]
	// drafting is held from taking batches until their draft is in drafts. It also guards backlog.
	drafting sync.Mutex
	backlog  backlogMeter
	drafts   chan *draft // oldest first; the gate keeps it from filling
	entries  chan entry  // entries in flight, oldest first
	inDoubt  inDoubtTracker
	// resolving counts the goroutines that wait for the outcome of an in-doubt entry.
	resolving sync.WaitGroup
	// annotate adds what only the leader knows to the results of a request batch.
	annotate func(at op.Timestamp, ops []op.Op, results []op.Result)

	// lastProposed is the time.Duration on the monotonic clock at which the last entry was proposed.
	lastProposed atomic.Int64

	// Only the propose goroutine uses these; see deferExpiries.
	oracleFailed bool
	expiriesFrom time.Duration

	commits commitTimer // Only the complete goroutine uses it.
}

// draft is a log entry that has its place in the log but is not proposed yet.
type draft struct {
	taken  []*proposal.Pending // as Queue.Take returned them
	bytes  int
	term   uint64
	ticket entryTicket // 0 if the entry gets no timestamps
	count  int         // how many timestamps it needs
	// distant is set if the timestamps take a slow link.
	distant bool
	// spacing is the least time until the next draft, if the quorum is distant.
	spacing time.Duration
	asked   time.Time // before the timestamps were allocated
	// The draft waits for the request of its round. Unless the fast path has served it, its timestamps begin at offset there.
	request *timestampRequest
	offset  int
	allocation
}

// entry is a log entry in flight, with its request batches.
type entry struct {
	batches  []*proposal.Pending
	taken    []*proposal.Pending // as Queue.Take returned them
	raft     raftgroup.Proposal
	data     []byte
	ticket   entryTicket
	proposed time.Duration // on the monotonic clock
	tracked  *trackedEntry // nil if the entry has no timestamps
	// applyingBefore is counters.applying when the entry was proposed.
	applyingBefore time.Duration
}

func (pr *proposer) init(c *core, queue *proposal.Queue, latches *keyqueue.Latches, annotate func(op.Timestamp, []op.Op, []op.Result)) {
	*pr = proposer{
		core: c, queue: queue, latches: latches, annotate: annotate, rounds: c.cfg.Rounds,
		appending: appendGate{onOpen: pr.gateOpened, pauses: 1},
		drafts:    make(chan *draft, draftsMax),
		entries:   make(chan entry, raftgroup.InFlightMax),
	}
	if pr.rounds == nil {
		pr.rounds = NewRounds()
	}
}

// submit queues a request for the log, behind any transactions that hold its keys.
func (pr *proposer) submit(p *proposal.Pending) error {
	if pr.term.Load() == 0 || !p.WhenFrozen && pr.Frozen() {
		return ErrNotLeader
	}
	return pr.latches.Admit(p)
}

// offer lets the partition join the next round, if its gate is open.
func (pr *proposer) offer(renews bool) {
	if pr.appending.isOpen() {
		pr.rounds.scheduler.Add(pr, renews)
	}
}

// gateOpened lets the partition join the next round before it ends the turn for which that round may wait. It does so
// also with an empty queue, because the round then ends the measurement of the backlog.
func (pr *proposer) gateOpened() {
	pr.rounds.scheduler.Add(pr, pr.queue.Renews())
	pr.turn.Swap(nil).End()
}

// draft adds the partition's next entry to a round, if it has one. It returns the number of requests of clients in it.
func (pr *proposer) draft(req *timestampRequest) (requests int) {
	pr.drafting.Lock()
	defer pr.drafting.Unlock()
	if !pr.appending.isOpen() {
		return 0
	}
	now := pr.cfg.Clock.Mono()
	ops, bytes := pr.queue.Size()
	pr.stats.backlog.Add(int64(pr.backlog.waited(ops, bytes, now)))
	taken := pr.queue.Take()
	pr.backlog.taken(taken, now)
	if len(taken) == 0 {
		return 0
	}
	for _, p := range taken {
		if p.OnDone == nil { // otherwise the replica itself submitted it
			requests++
		}
	}
	d := pr.newDraft(taken)
	d.request, d.offset = req, req.count
	if d.needsOracle() {
		req.notice.Append(newNotice(taken), req.count)
		req.count += d.count
		req.distant = req.distant || d.distant
	}
	if d.err == nil {
		req.entries = append(req.entries, roundEntry{pr, d.spacing > 0})
	}
	pr.appending.drafted(d.distant, d.bytes)
	pr.drafts <- d
	return requests
}

func (d *draft) needsOracle() bool { return d.ticket != 0 && d.first == 0 }

// newDraft registers an entry as in flight, and takes its timestamps if the fast path has them.
func (pr *proposer) newDraft(taken []*proposal.Pending) *draft {
	d := &draft{taken: taken, term: pr.term.Load(), asked: time.Now()}
	d.received = d.asked
	if d.term == 0 {
		d.err = ErrNotLeader
		return d
	}
	if pr.cfg.Timestamps != nil {
		pr.register(d)
	}
	if !d.distant { // Otherwise the requests for timestamps space the entries.
		d.spacing = pr.group.ProposalSpacing()
	}
	return d
}

func (pr *proposer) register(d *draft) {
	for _, p := range d.taken {
		d.count += p.Timestamps()
		d.bytes += len(p.Encoded)
	}
	writes := writeSet{all: true} // Reads use it only if the partition splits meanwhile.
	if !pr.machine.Whole() {
		writes = newWriteSet(d.taken)
	}
	d.ticket = pr.maxRead.register(writes)
	first, ok := pr.cfg.Host.LocalTimestamps(pr.leaderEpoch(d.term), d.count)
	if ok {
		d.first, d.received = first, time.Now()
	}
	d.distant = !ok && !pr.cfg.Host.OracleIsNear()
}

// propose proposes the drafts in order until the replica closes.
func (pr *proposer) propose() {
	defer close(pr.entries)
	for pr.ctx.Err() == nil {
		select {
		case d := <-pr.drafts:
			pr.proposeDraft(d)
		case <-pr.ctx.Done():
		}
	}
	pr.drafting.Lock() // The queue has been stopped, so no later round makes a draft.
	defer pr.drafting.Unlock()
	for len(pr.drafts) > 0 {
		pr.drop(<-pr.drafts, context.Cause(pr.ctx))
	}
}

// proposeDraft proposes an entry or fails its batches.
func (pr *proposer) proposeDraft(d *draft) {
	select {
	case <-d.request.done:
	case <-pr.ctx.Done():
		pr.drop(d, context.Cause(pr.ctx))
		return
	}
	if d.needsOracle() {
		d.allocation = d.request.allocation
		d.first += op.Timestamp(d.offset)
	}
	for d.err == nil && d.ticket != 0 && !pr.maxRead.admit(d.ticket, d.first, d.count) {
		pr.appending.reordered()
		d.allocation = allocate(pr.ctx, pr.cfg.Timestamps, d.count, newNotice(d.taken))
	}
	if d.err != nil {
		pr.drop(d, d.err)
		return
	}
	e := pr.buildEntry(d)
	pr.appending.proposed(e.data, d.distant || d.spacing > 0, d.spacing)
	for _, p := range e.batches {
		pr.cfg.Observer.Proposed(p.Ops, d.first+op.Timestamp(d.count)-1)
	}
	e.raft = pr.group.Propose(e.data)
	pr.lastProposed.Store(int64(e.proposed))
	pr.entries <- e
}

// drop fails the batches of a draft that Raft has never had.
func (pr *proposer) drop(d *draft, err error) {
	pr.oracleFailed = pr.oracleFailed || errors.Is(err, ErrNoTimestamp)
	pr.maxRead.end(d.ticket)
	pr.queue.Forget(d.taken)
	fail(d.taken, err)
	pr.appending.dropped()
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

// buildEntry encodes the batches of a draft that have not been withdrawn.
func (pr *proposer) buildEntry(d *draft) entry {
	term, first, batches := d.term, d.first, slices.Clone(d.taken)
	pr.deferExpiries(batches)
	batches = proposal.DropWithdrawn(batches)
	batches = proposal.DropRefusing(batches, first, d.asked, d.received)
	pr.checkGuards(d, batches)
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
		pr.load.sample(p.Ops)
	}
	data := fsm.AppendHeader(make([]byte, 0, bytes), pr.entryVersion(batches), term, first, pr.servedMilli(term), count)
	for _, p := range batches {
		data = append(data, p.Encoded...)
		p.Encoded = nil
	}
	data = fsm.AppendRequestIDs(data, requestIDs)
	pr.stats.entries.Add(1)
	pr.stats.ops.Add(uint64(ops))
	tracked := pr.inDoubt.begin(first, term, pr.machine.Restores())
	return entry{batches: batches, taken: d.taken, data: data, ticket: d.ticket, proposed: pr.cfg.Clock.Mono(), tracked: tracked,
		applyingBefore: time.Duration(pr.stats.applying.Load())}
}

// outageExpiryDelay is how long clients have to renew their leases after an outage of the oracle, in addition to the
// time for a write.
const outageExpiryDelay = time.Second

// deferExpiries withdraws the expiries among batches for outageExpiryDelay after the oracle has returned.
// The outage has failed all renewals, and the expiries would be ahead of their retries in the queue.
// The leader proposes a withdrawn expiry again a little later.
func (pr *proposer) deferExpiries(batches []*proposal.Pending) {
	if pr.oracleFailed {
		pr.oracleFailed, pr.expiriesFrom = false, pr.cfg.Clock.Mono()+outageExpiryDelay+pr.cfg.Pace.Write()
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

// complete waits for the entries in flight, in order, and delivers their results.
func (pr *proposer) complete() {
	for e := range pr.entries {
		_, result, err := e.raft.Wait(context.Background())
		pr.appending.completed(e.data)
		pr.queue.Forget(e.taken)
		if err != nil && !errors.Is(err, raftgroup.ErrNotProposed) {
			pr.maxRead.inDoubt.Add(1) // before the reads that wait for the entry continue
		}
		pr.maxRead.end(e.ticket)
		switch {
		case err == nil:
			pr.inDoubt.end(e.tracked)
			pr.deliver(e.batches, result.([]op.Result))
			pr.measure(&e)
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
	for _, p := range batches {
		n := len(p.Ops)
		pr.annotate(mvcc.Latest, p.Ops, results[:n])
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
