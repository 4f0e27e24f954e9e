package raftgroup

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// othersMax is how many voters beside this node can be asked.
const othersMax = 6

// errNoQuorum says that too many voters did not confirm the term. It reads as ErrNotLeader.
var errNoQuorum = fmt.Errorf("%w: no quorum confirmed the term", ErrNotLeader)

// ReadIndex returns when the state machine has everything that was committed anywhere before the call: what is read from it then
// is linearizable. Errors are ErrNotLeader, ErrNotReady, ErrFailed, ErrClosed or that of ctx; nothing was read then, and it may be
// asked again, here or elsewhere.
func (g *Group) ReadIndex(ctx context.Context) error {
	inst, term, err := g.leading()
	if err != nil {
		return err
	}
	index := inst.raft.CommitIndex()
	if err := g.confirm(ctx, inst, term); err != nil {
		return err
	}
	return g.store.progress.wait(ctx, index)
}

// Reached waits until the state machine has everything up to an index, that of a command.
func (g *Group) Reached(ctx context.Context, index uint64) error {
	return g.store.progress.wait(ctx, index)
}

// LeadsWith is ReadIndex's confirmation for who is a voter himself: it returns the term that this replica leads in, by what it knows itself,
// and whether this replica and one other voter are a quorum. If they are, and that voter knows no newer term when it has heard of this
// (Confirms), no newer leader had been elected by a quorum before the call. Errors are those of ReadIndex.
func (g *Group) LeadsWith(voter string) (term uint64, quorum bool, err error) {
	v := g.voters.load()
	_, term, err = g.leading()
	return term, v.self && v.quorum <= 2 && slices.Contains(v.ids, voter), err
}

// leading returns the term that this replica leads in and is ready for, by what it knows itself.
func (g *Group) leading() (*instance, uint64, error) {
	inst, term := g.instance.Load(), g.ready.Load()
	switch {
	case g.failure() != nil:
		return nil, 0, g.failure()
	case inst == nil:
		return nil, 0, ErrNotLeader
	case inst.raft.State() != raft.Leader:
		return nil, 0, ErrNotLeader
	case term == 0 || inst.raft.CurrentTerm() != term:
		return nil, 0, ErrNotReady
	}
	return inst, term, nil
}

// confirm returns nil when a quorum of the voters knew no newer term at some time after the call. The caller has noted the commit
// index before: a newer leader that committed anything before the call would be known to one of them.
func (g *Group) confirm(ctx context.Context, inst *instance, term uint64) error {
	v := g.voters.load()
	need := v.quorum
	if v.self {
		if inst.raft.State() != raft.Leader || inst.raft.CurrentTerm() != term {
			return ErrNotLeader
		}
		need--
	}
	if need == 0 {
		return nil
	}
	return g.confirmWith(ctx, v.others, termQuery{Group: g.cfg.ID, Term: term}, need)
}

// confirmWith asks as many voters as are needed, and the others only when one of those takes long or does not confirm.
func (g *Group) confirmWith(ctx context.Context, others []string, q termQuery, need int) error {
	if len(others) > othersMax {
		return fmt.Errorf("%d other voters, limit %d", len(others), othersMax)
	}
	b := quorumCheck{reads: g.host.reads, query: q, others: others, need: need}
	b.askPrompt()
	b.awaitPrompt()
	if b.need > 0 {
		b.askAll()
	}
	for b.need > 0 {
		if b.asked-b.answered < b.need {
			return errNoQuorum
		}
		i := 0
		select {
		case <-b.probes[0].done:
		case <-b.probes[1].done:
			i = 1
		case <-b.probes[2].done:
			i = 2
		case <-b.probes[3].done:
			i = 3
		case <-b.probes[4].done:
			i = 4
		case <-b.probes[5].done:
			i = 5
		case <-ctx.Done():
			return ctx.Err()
		case <-g.stopped:
			return ErrClosed
		}
		b.count(i)
	}
	return nil
}

// quorumCheck is one confirmation.
type quorumCheck struct {
	reads           *readBatcher
	query           termQuery
	others          []string // voters
	need            int      // how many have yet to confirm
	asked, answered int
	probes          [othersMax]probe
}

// probe is what one voter was asked.
type probe struct {
	round *readBatch // nil: nothing yet
	slot  int
	done  <-chan struct{} // nil, which is never ready, when not asked or counted
}

// askPrompt asks as many as are needed of those who answer at once, or all if those are too few.
func (b *quorumCheck) askPrompt() {
	for i, addr := range b.others {
		if b.asked < b.need && b.reads.prompt(addr) {
			b.ask(i)
		}
	}
	if b.asked < b.need {
		b.askAll()
	}
}

// awaitPrompt counts the answers that come at once, if no more were asked than are needed: then each of them has to answer anyway.
func (b *quorumCheck) awaitPrompt() {
	if b.asked > b.need {
		return
	}
	for i := range b.others {
		q := &b.probes[i]
		if q.round == nil {
			continue
		}
		<-q.round.prompt
		select {
		case <-q.done:
			b.count(i)
		default:
		}
	}
}

func (b *quorumCheck) askAll() {
	for i := range b.others {
		if b.probes[i].round == nil {
			b.ask(i)
		}
	}
}

func (b *quorumCheck) ask(i int) {
	r, slot := b.reads.join(b.others[i], b.query)
	b.probes[i] = probe{r, slot, r.done}
	b.asked++
}

func (b *quorumCheck) count(i int) {
	q := &b.probes[i]
	q.done = nil
	b.answered++
	if q.round.ok(q.slot) {
		b.need--
	}
}

// confirms is the answer to another node's question: whether this replica's term does not exceed term. A replica that is being
// restarted, or has lost what it promised, knows nothing; nor does one that has yet to hear of its group (term 0).
func (g *Group) Confirms(term uint64) bool {
	inst := g.instance.Load()
	if inst == nil || g.abstaining.Load() || g.failure() != nil {
		return false
	}
	known := inst.raft.CurrentTerm()
	return known > 0 && known <= term
}
