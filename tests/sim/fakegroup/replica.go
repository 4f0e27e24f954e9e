package fakegroup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"kahuna/raftgroup"
)

// replica is a member of a group.
type replica struct {
	f       *Fabric
	l       *log
	node    string
	cfg     raftgroup.GroupConfig
	closing chan struct{}
	once    sync.Once
	running sync.WaitGroup
	orders  chan *proposal // in proposal order
	// The fabric's mutex guards the following fields.
	gone      bool           // removed from its group
	believes  uint64         // term in which it considers itself the leader, or 0
	announced uint64         // term of the last OnLeader call, or 0 after OnFollower
	next      uint64         // index of the next entry to apply
	applying  bool           // the state machine is applying entries
	results   map[uint64]any // results of local proposals that have a waiter
	waits     map[uint64]bool
}

var errFaulted = errors.New("fakegroup: the state machine failed")

func (f *Fabric) open(node string, cfg raftgroup.GroupConfig) *replica {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.logs[cfg.ID]
	if l == nil {
		l = &log{f: f, id: cfg.ID, replicas: map[string]*replica{}, changed: make(chan struct{})}
		f.logs[cfg.ID] = l
		f.running.Go(l.watch)
	}
	if len(l.members) == 0 && len(cfg.Bootstrap) > 0 {
		l.members, l.base, l.term = cfg.Bootstrap, cfg.InitialIndex, 1
	}
	r := &replica{f: f, l: l, node: node, cfg: cfg, closing: make(chan struct{}), orders: make(chan *proposal, 64),
		results: map[uint64]any{}, waits: map[uint64]bool{}, next: cfg.Machine.Applied() + 1}
	l.replicas[node] = r
	l.change()
	r.running.Go(r.follow)
	r.running.Go(r.announce)
	r.running.Go(r.order)
	return r
}

// leaveLog removes the replica from its group.
func (r *replica) leaveLog() {
	r.gone = true
	if r.l.replicas[r.node] == r {
		delete(r.l.replicas, r.node)
	}
	if r.l.leader == r {
		r.l.leader = nil
	}
	r.l.change()
}

func (r *replica) filled() bool { return r.cfg.Initialized == nil || r.cfg.Initialized() }

// Close stops the replica.
func (r *replica) Close() error {
	r.once.Do(func() {
		r.f.mu.Lock()
		r.leaveLog()
		r.f.mu.Unlock()
		close(r.closing)
	})
	r.running.Wait()
	return nil
}

func (r *replica) closed() bool {
	select {
	case <-r.closing:
		return true
	default:
		return false
	}
}

// rest sleeps, and returns false if the replica was closed.
func (r *replica) rest(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-r.closing:
		return false
	}
}

// until waits until ok returns true, ctx ends or the replica is closed. It calls ok with the mutex
// held.
func (r *replica) until(ctx context.Context, ok func() bool) error {
	for {
		r.f.mu.Lock()
		done, changed := ok(), r.l.changed
		r.f.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-r.closing:
			return raftgroup.ErrClosed
		}
	}
}

// follow applies the log.
func (r *replica) follow() {
	for r.until(context.Background(), r.behind) == nil {
		if !r.rest(r.f.delay()) {
			return
		}
		if entries, from := r.take(); from > 0 {
			r.apply(entries, from)
		} else if !r.install() && !r.rest(50*time.Millisecond) {
			return
		}
	}
}

// behind reports whether the replica has entries to apply and can receive them.
func (r *replica) behind() bool {
	return !r.gone && !r.l.isCut(r.node) && r.l.member(r.node) != nil && (r.next <= r.l.last() || !r.filled())
}

const atOnce = 16

// take returns the next entries to apply and the index of the first, or 0 if the replica needs a
// snapshot.
func (r *replica) take() (entries []entry, from uint64) {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	if !r.filled() || r.next <= r.l.base {
		return nil, 0
	}
	n := min(1+r.f.rng.Uint64N(atOnce), r.l.last()-r.next+1)
	for i := range n {
		entries = append(entries, *r.l.at(r.next + i))
	}
	return entries, r.next
}

func (r *replica) apply(entries []entry, from uint64) {
	var commands []raftgroup.Entry
	had := r.cfg.Machine.Applied()
	for i, e := range entries {
		if index := from + uint64(i); e.data != nil && index > had {
			commands = append(commands, raftgroup.Entry{Index: index, Term: e.term, Data: bytes.Clone(e.data), Members: e.members})
		}
	}
	var results []any
	if len(commands) > 0 {
		r.beginApply()
		var err error
		if results, err = r.cfg.Machine.Apply(commands); err != nil {
			panic(fmt.Errorf("%w: group %d on %s: %w", errFaulted, r.l.id, r.node, err))
		}
	}
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	for i, e := range commands {
		if r.waits[e.Index] {
			r.results[e.Index] = results[i]
		}
	}
	r.next, r.applying = from+uint64(len(entries)), false
	r.l.change()
}

// beginApply wakes the late reads.
func (r *replica) beginApply() {
	if r.f.o.LateReads == 0 {
		return
	}
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	r.applying = true
	r.l.change()
}

// install installs a snapshot from the leader. It returns false if none is available or it was
// rejected.
func (r *replica) install() bool {
	r.f.mu.Lock()
	leader, blank := r.l.leader, r.next <= 1
	from := uint64(0)
	if leader != nil {
		from = leader.next - 1
	}
	r.f.mu.Unlock()
	if leader == nil || leader == r || leader.closed() {
		return false
	}
	var stream bytes.Buffer
	index, err := leader.cfg.Machine.Snapshot(&stream)
	if err == nil && blank && r.cfg.Ingest != nil {
		whole := stream
		stream = bytes.Buffer{}
		err = r.cfg.Ingest(&whole, &stream)
	}
	if err != nil || r.cfg.Admit != nil && r.cfg.Admit(bytes.NewReader(stream.Bytes())) != nil || !r.rest(r.f.delay()) {
		return false
	}
	if err := r.cfg.Machine.Restore(bytes.NewReader(stream.Bytes()), index); err != nil {
		panic(fmt.Errorf("%w: group %d on %s: %w", errFaulted, r.l.id, r.node, err))
	}
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	r.next = max(index, from) + 1
	r.l.change()
	return true
}

// announce notifies the replica of gained and lost leadership, after a delay.
func (r *replica) announce() {
	defer r.endLead()
	for r.until(context.Background(), func() bool { return r.announced != r.leadsTerm() || r.stale() }) == nil {
		r.f.mu.Lock()
		was, is := r.announced, r.leadsTerm()
		if was == 0 {
			r.announced = is
		}
		r.f.mu.Unlock()
		if was != 0 || is == 0 {
			// longer than an election, so that two replicas consider themselves the leader
			if !r.rest(100 * r.f.delay()) {
				return
			}
			r.endLead()
		} else if r.cfg.OnLeader != nil {
			r.cfg.OnLeader(is)
		}
	}
}

// stale reports whether the replica wrongly considers itself the leader.
func (r *replica) stale() bool {
	return r.believes != 0 && (r.l.leader != r || r.believes != r.l.term)
}

// leadsTerm returns the term in which the replica leads and has applied all earlier terms, or 0.
func (r *replica) leadsTerm() uint64 {
	if r.l.leader != r || r.next <= r.l.began {
		return 0
	}
	return r.l.term
}

func (r *replica) endLead() {
	r.f.mu.Lock()
	was := r.announced
	r.announced = 0
	if r.stale() {
		r.believes = 0
	}
	r.l.change()
	r.f.mu.Unlock()
	if was != 0 && r.cfg.OnFollower != nil {
		r.cfg.OnFollower()
	}
}
