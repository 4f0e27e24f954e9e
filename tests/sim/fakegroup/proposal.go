package fakegroup

import (
	"context"
	"errors"
	"fmt"

	"kahuna/raftgroup"
)

// proposal is an entry in flight.
type proposal struct {
	data  []byte
	term  uint64
	index uint64 // log index, or 0 if it was not appended
	lost  bool   // it will never be appended
}

var (
	errNotLeader = fmt.Errorf("%w: %w", raftgroup.ErrNotProposed, raftgroup.ErrNotLeader)
	errLost      = fmt.Errorf("%w: the leadership was lost", raftgroup.ErrUncertain)
)

func (r *replica) Propose(data []byte) raftgroup.Proposal {
	r.f.mu.Lock()
	p := &proposal{data: data, term: r.believes}
	r.f.mu.Unlock()
	if p.term == 0 || r.closed() {
		return failed(errNotLeader)
	}
	select {
	case r.orders <- p:
	case <-r.closing:
		return failed(errNotLeader)
	}
	return raftgroup.ProposalFunc(func(ctx context.Context) (uint64, any, error) { return r.wait(ctx, p) })
}

func failed(err error) raftgroup.Proposal {
	return raftgroup.ProposalFunc(func(context.Context) (uint64, any, error) { return 0, nil, err })
}

// order appends the proposals to the log, one at a time.
func (r *replica) order() {
	for {
		select {
		case p := <-r.orders:
			if !r.rest(r.f.delay()) {
				return
			}
			r.enter(p)
			if r.cfg.OnStored != nil {
				r.cfg.OnStored(p.data)
			}
		case <-r.closing:
			return
		}
	}
}

// enter commits an entry if this replica is the actual leader, whatever it believes.
func (r *replica) enter(p *proposal) {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	if p.lost = r.gone || r.l.leader != r || r.l.term != p.term || !r.l.quorum(); p.lost {
		r.l.change()
		return
	}
	p.index = r.l.last() + 1
	r.waits[p.index] = true
	r.l.append(p.data)
}

// wait implements the proposal's Wait. A committed entry may still end as uncertain if the replica
// learns that it was deposed.
func (r *replica) wait(ctx context.Context, p *proposal) (index uint64, result any, err error) {
	err = r.until(ctx, func() bool {
		result = r.results[p.index]
		return result != nil || p.lost || r.believes != p.term
	})
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	delete(r.waits, p.index)
	delete(r.results, p.index)
	switch {
	case err != nil:
		return 0, nil, errors.Join(raftgroup.ErrUncertain, err)
	case result == nil:
		return 0, nil, errLost
	}
	return p.index, result, nil
}
