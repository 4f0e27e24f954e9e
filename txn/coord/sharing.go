package coord

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/commit"
	"kahuna/txn/contention"
)

// sharing lets the jobs that contend for keys across partitions share commits, whatever their connections and
// nodes. One at a time, each would hold its keys for several rounds of log entries.
//
// A job with a contended key waits in its node's outgoing queue, and the jobs that have met there go to the leader of
// the meta group in one message. Its incoming queue joins the messages that meet, and runs their jobs as the steps of
// one Job. Only speed depends on that place (ADR 32), so a node commits its own messages if it cannot reach it.
//
// A message takes effect at most once, and its sender learns the outcome even if the leader fails: see receipt.go.
type sharing struct {
	c        *Coordinator
	ctx      context.Context // of all messages and their commits, which belong to no single client
	abort    context.CancelFunc
	execute  atomic.Pointer[Executor] // nil before Serve
	outgoing contention.Queue[*member]
	incoming contention.Queue[*message]
	// disturbed has the keys on which shared commits have recently conflicted with other writers.
	disturbed contention.Keys
}

// member is one Job in a message. Nodes exchange it in the order of its fields.
type member struct {
	keys [][]byte // distinct
	// withAnyPipeline lets the member share a commit with pipelines that have none of its keys.
	withAnyPipeline bool
	steps           []byte      // as from encodeSteps
	count           uint32      // of the steps
	reply           memberReply `codec:"-"`
}

// memberReply is the outcome of a member. Nodes exchange it in the order of its fields.
type memberReply struct {
	replies []byte // length-prefixed, of the first steps; the others have not run
	state   memberState
	met     bool // its message has met another on a key
}

// memberState says whether a commit has tried the steps of a member.
type memberState byte

const (
	memberTried memberState = 0
	memberAgain memberState = 1 // the commit had no room for it
	// memberLocked means that its first step has met a pessimistic lock. The claims of that step take the place of
	// the replies.
	memberLocked memberState = 2
	// memberUnchanged is memberTried for steps that have written nothing.
	memberUnchanged memberState = 3
)

// ran reports whether a step of the member is part of the commit.
func (r *memberReply) ran() bool { return r.state != memberLocked && len(r.replies) > 0 }

// message is the members that a node sends together. Nodes exchange it in the order of its fields.
type message struct {
	receipt receipt // zero if the message is not sent to another node
	members []*member
	err     error `codec:"-"` // why the last attempt has not run the members
}

const (
	// messageRepliesBytesMax limits the replies of a message, which its receipt records.
	messageRepliesBytesMax = 128 << 10
	// gatherTimeMax limits the pause in which a node gathers the members of its next message.
	gatherTimeMax = 50 * time.Millisecond
	// shareAttempts is how often a job enters the queue before it runs alone.
	shareAttempts = 4
)

// AbortSharedCommits ends the shared commits that this node runs or waits for, and all later ones. A job in one of
// them does not end with its own context, so a node that stops must call this before it waits for its clients.
func (c *Coordinator) AbortSharedCommits() { c.sharing.abort() }

// serves reports whether this node can run shared jobs.
func (s *sharing) serves() bool { return s.execute.Load() != nil }

// share runs the job as a member of a shared commit.
func (x *execution) share(ctx context.Context) (err error) {
	m := &member{keys: queuedKeys(x.keys), steps: x.job.Encode()}
	if m.steps == nil || len(m.steps) > batchBytesMax {
		return errDeclined
	}
	if !x.job.ofSteps {
		m.steps = codec.AppendBytes(nil, m.steps)
	}
	m.count = uint32(len(decodeList(m.steps)))
	var it *contention.Item[*member]
	began := time.Now()
	for range shareAttempts {
		suspected := x.c.hint(x.c.outage.suspected())
		if suspected {
			if err := x.c.awaitKeys(ctx, began, m.keys); err != nil {
				return err
			}
		}
		m.withAnyPipeline, m.reply = x.job.ofSteps && !suspected, memberReply{}
		it = &contention.Item[*member]{Value: m, Keys: m.keys, Weight: m.weight()}
		if m.withAnyPipeline {
			it.Keys = append(slices.Clip(m.keys), anyPipeline)
		}
		err = x.c.sharing.outgoing.Do(ctx, it)
		if !wasHeldUp(err) || ctx.Err() != nil {
			break
		}
	}
	if errors.Is(err, router.ErrUncertain) {
		return err
	}
	if err == nil && m.reply.state == memberLocked {
		x.claims, _ = codec.Decode[[]op.Name](m.reply.replies) // Without names, the job retries as after any conflict.
		return commit.Conflict(commit.Locked, x.claims...)
	}
	if err != nil || !m.reply.ran() {
		// An attempt without latches would conflict with the shared commits. One that held latches while it waited for
		// a partition would stall them.
		x.latched = true
		return cmp.Or(x.c.awaitKeys(ctx, began, m.keys), errDeclined)
	}
	if m.reply.met || slices.ContainsFunc(it.Met, isKey) {
		x.stayContended(it.Met)
	}
	x.unchanged = m.reply.state == memberUnchanged
	x.out = Outcome{Done: true, Reply: m.reply.replies}
	if !x.job.ofSteps {
		x.out.Reply = decodeList(m.reply.replies)[0]
	}
	return nil
}

// wasHeldUp reports whether a member or a message has failed for a reason that may lie with the others in its queue or
// its commit. Its jobs then try to share a commit again. If they ran alone, they would lengthen the queues for
// the latches, in which the next shared commits would be held up too.
func wasHeldUp(err error) bool {
	heldUp := err == contention.ErrNotRun || errors.Is(err, ErrConflict) || errors.Is(err, router.ErrClusterDown)
	return heldUp && !errors.Is(err, router.ErrUncertain)
}

func isKey(key []byte) bool { return len(key) > 0 }

func (m *member) weight() int {
	return batchWeight(int(m.count), len(m.steps)+chunk.Weight(m.keys, func(key []byte) int { return len(key) }))
}

// stayContended keeps the keys of a job contended after it has met another in a queue, and adds those on which
// it has met others on this node. Pipelines overlap on other keys each time, so theirs all become contended. Jobs in
// one partition are faster there, so they let the contention end.
func (x *execution) stayContended(met [][]byte) {
	switch {
	case !x.c.crosses(x.keys):
	case x.job.ofSteps:
		x.c.contended.Add(x.keys)
	default:
		x.c.contended.Add(queuedKeys(slices.Concat(met, x.c.contended.Among(x.keys))))
	}
}

// send runs a batch of the outgoing queue as one message.
//
// The clients that get a reply soon send their next job, while the leader still resolves the intents. A pause
// therefore costs little, and lets these jobs join the next message instead of the one after it.
func (s *sharing) send(batch []*contention.Item[*member]) {
	defer s.c.outage.watch()()
	m, began := &message{}, time.Now()
	for _, it := range batch {
		m.members = append(m.members, it.Value)
	}
	err := s.ship(m)
	local := err == errDeclined
	if local {
		m.receipt = receipt{}
		err = s.enqueue(s.ctx, m)
	}
	for _, it := range batch {
		switch reply := &it.Value.reply; {
		case errors.Is(err, router.ErrUncertain) && local && !reply.ran(): // It was no part of the commit.
			it.Finish(errDeclined)
		case err != nil || reply.state != memberAgain || it == batch[0]:
			it.Finish(err)
		}
	}
	clock.Pause(s.ctx, min(time.Since(began)/4, gatherTimeMax))
}

// ship runs a message at the leader of the meta group. It returns errDeclined if the message has not taken effect
// there and never will, and ErrContended if it was held up there.
func (s *sharing) ship(m *message) error {
	c := s.c
	if c.o.Shipper == nil || c.o.Shipper.LeadsMeta() {
		return errDeclined
	}
	stocked, _, err := c.ids.Stocked(s.ctx)
	if err != nil {
		return err
	}
	// The response may take as long as a latch is held. Without the oracle, neither it nor the receipt can be expected.
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	defer c.every(outageDelay, func(ctx context.Context) {
		if _, err := c.router.Now(ctx, 1); err != nil {
			cancel()
		}
	})()
	res, err := c.o.Shipper.ToMeta(ctx, func(id op.RequestID) []byte {
		m.receipt = c.newReceipt(id, stocked.Now(), m.keys())
		return codec.Append(nil, m)
	}, func(op.RequestID) (op.Result, error) { return c.cancelReceipt(ctx, m.receipt) })
	switch {
	case errors.Is(err, partition.ErrUncertain):
		return commit.ErrInDoubt
	case res.Status == op.Conflict:
		return ErrContended
	case err != nil || !res.Done:
		return errDeclined
	}
	replies, err := codec.Decode[[]memberReply](res.Value)
	if err != nil || len(replies) != len(m.members) {
		return commit.ErrRepliesLost
	}
	for i := range replies {
		m.members[i].reply = replies[i]
	}
	return nil
}

// receive runs a message of another node. The result is Done if it has been committed, and Value then has the replies.
// The status is op.Conflict if the message was held up.
func (s *sharing) receive(ctx context.Context, id op.RequestID, body []byte) (op.Result, error) {
	m, err := codec.Decode[message](body)
	if err != nil || slices.Contains(m.members, nil) || len(m.receipt.key) == 0 {
		return op.Result{}, nil
	}
	m.receipt.request = id
	err = s.enqueue(ctx, &m)
	switch {
	case errors.Is(err, router.ErrUncertain):
		return op.Result{}, partition.ErrUncertain
	case wasHeldUp(err):
		return op.Result{Status: op.Conflict}, nil
	case err != nil:
		return op.Result{}, nil
	}
	return op.Result{Done: true, Value: m.encodeReplies()}, nil
}

// enqueue runs a message on this node. Any error but router.ErrUncertain means that nothing was changed.
func (s *sharing) enqueue(ctx context.Context, m *message) error {
	it := &contention.Item[*message]{Value: m, Keys: m.keys(), Weight: chunk.Weight(m.members, (*member).weight)}
	if !slices.ContainsFunc(m.members, func(b *member) bool { return b.withAnyPipeline }) {
		return s.incoming.Do(ctx, it)
	}
	// All later pipelines wait for this message, so it must not wait long for one of its keys.
	it.Keys = append(it.Keys, anyPipeline)
	ctx, cancel := context.WithTimeout(ctx, s.c.paced(pipelineTimeout))
	defer cancel()
	return s.incoming.Do(ctx, it)
}

// keys returns the distinct keys of the members.
func (m *message) keys() (keys [][]byte) {
	for _, b := range m.members {
		keys = append(keys, b.keys...)
	}
	return queuedKeys(keys)
}

func (m *message) encodeReplies() []byte {
	replies := make([]memberReply, len(m.members))
	for i, b := range m.members {
		replies[i] = b.reply
	}
	return codec.Append(nil, &replies)
}

// commit runs a batch of the incoming queue as one Job. It holds the keys until the intents are resolved, because
// the next batch would wait for that anyway.
func (s *sharing) commit(batch []*contention.Item[*message]) {
	defer s.c.outage.watch()()
	ctx, job := s.ctx, &Job{ofSteps: true, ofMembers: true}
	for _, it := range batch {
		job.Keys = append(job.Keys, it.Keys...)
		if r := it.Value.receipt; r.key != nil {
			job.receipts = append(job.receipts, r.name())
		}
	}
	pipelines := slices.ContainsFunc(job.Keys, func(key []byte) bool { return !isKey(key) })
	job.Keys = queuedKeys(job.Keys)
	var log *stepLog
	ran := len(batch)
	job.Run = func(d Doer) error {
		t := d.(*tx)
		log = t.beginSteps(log)
		for ran = 0; ran < len(batch) && (ran == 0 || !s.c.hint(log.crowded(&t.set))); ran++ {
			it := batch[ran]
			if err := s.runMessage(ctx, t, it.Value, slices.ContainsFunc(it.Met, isKey)); err != nil {
				return err
			}
		}
		return nil
	}
	x := s.c.newExecution(job)
	x.declined, x.latched = ^pathSnapshot, s.disturbed.Any(job.Keys)
	x.impatient = pipelines // They may have no key in common. The outage that they then suspect divides them by their keys.
	out, err := x.run(ctx)
	if x.conflicts > 0 && x.latched {
		s.disturbed.Add(job.Keys)
	}
	for _, it := range batch[:max(ran, 1)] {
		it.Finish(cmp.Or(err, it.Value.err))
	}
	if out.resolved != nil {
		select {
		case <-out.resolved:
		case <-time.After(s.c.paced(pipelineTimeout)):
		}
	}
}

// runMessage runs the members of a message as steps of t, and then records their replies in its receipt.
func (s *sharing) runMessage(ctx context.Context, t *tx, m *message, met bool) error {
	m.err = nil
	shipped := m.receipt.key != nil
	if shipped {
		m.err = t.checkReceipt(ctx, m.receipt)
		if m.err != nil {
			return nil
		}
		t.steps.ranMax = min(t.steps.ranMax, op.PipelineOpsMax-1) // The receipt is a step too.
	}
	room := messageRepliesBytesMax
	for i, b := range m.members {
		b.reply = memberReply{met: met}
		if i > 0 && (s.c.hint(t.steps.crowded(&t.set)) || room < messageRepliesBytesMax/2) {
			b.reply.state = memberAgain
			continue
		}
		s.runMember(ctx, t, b, room)
		room -= len(b.reply.replies)
	}
	if !shipped {
		return nil
	}
	err := t.writeReceipt(ctx, m.receipt, m.encodeReplies())
	t.steps.seal(&t.set)
	return err
}

// runMember runs the steps of a member, and completes its reply within room bytes.
func (s *sharing) runMember(ctx context.Context, t *tx, b *member, room int) {
	writes := t.steps.writes
	replies, err := t.runSteps(ctx, s.execute.Load().steps(ctx, b.steps), room, false)
	b.reply.replies = replies
	if t.steps.writes == writes {
		b.reply.state = memberUnchanged
	}
	if claims := lockedNames(err); len(replies) == 0 && len(claims) > 0 {
		if encoded := codec.Append(nil, &claims); len(encoded) <= room {
			b.reply.state, b.reply.replies = memberLocked, encoded
		}
	}
}
