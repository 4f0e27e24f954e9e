package tso

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// oracle allocates timestamps while this node leads the meta group. It keeps three invariants:
//
//  1. Every timestamp is below the bound in the meta group's log, and a new leader starts above the
//     bound that it finds. Timestamps therefore never repeat or decrease, whatever the wall clocks
//     do.
//  2. A timestamp is valid only if a quorum confirmed the leadership after the request arrived, so
//     a deposed leader returns none. If the caller is a meta voter and the two nodes form a quorum,
//     the caller confirms the term itself when it has the response (fetchOnce), which saves a round
//     trip. A distant caller asks the other voters itself (voters.go). The only exception is the fast
//     path in fastpath.go.
//  3. The physical part advances with the monotonic clock. The wall clock is read once, when the
//     leadership begins (checkedWallClock). Starting above the bound puts the oracle ahead of the
//     wall clock, so it runs slower until the two agree. Otherwise every change of leader would add
//     to the lead, and keys with EXAT would expire ever earlier.
type oracle struct {
	clock clock.Clock
	// ahead is Config.BoundAhead. The oracle raises the bound when half of it is left.
	ahead time.Duration
	// jump is Config.MaxJump.
	jump time.Duration
	// confirm has a quorum confirm the leadership after the call begins.
	confirm func(ctx context.Context) error
	// raise raises the bound through the log and returns the new bound.
	raise func(ctx context.Context, until op.Timestamp) (op.Timestamp, error)

	mu       sync.Mutex
	term     uint64         // The term of the current leadership, or 0 on a follower.
	last     op.Timestamp   // The last allocated timestamp.
	bound    op.Timestamp   // The bound in the log.
	base     op.Timestamp   // The physical time at the start of the leadership.
	since    time.Duration  // The monotonic time at the start of the leadership.
	early    int64          // How many milliseconds base was ahead of the wall clock.
	proposal *boundProposal // The proposal in flight, or nil.
	running  sync.WaitGroup

	fastPath    partition.LeaderEpoch // The leader epoch that may use the fast path, or zero.
	revocations uint64                // How many times the fast path was revoked.
}

// slewDivisor makes the oracle run 1% slow while it is ahead of the wall clock.
const slewDivisor = 100

// boundProposal is one attempt to raise the bound.
type boundProposal struct {
	done chan struct{} // Closed when err is set.
	err  error
}

var errNotLeader = errors.New("this node is not the leader of the timestamp oracle")

// lead starts allocating above bound, from the wall time now. It fails if now is so far ahead of
// the bound that it must be wrong, because timestamps could never go back.
func (o *oracle) lead(term uint64, bound op.Timestamp, now time.Time) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	wall := op.FromUnixMilli(now.UnixMilli())
	if bound > 0 && wall > bound.Add(o.jump.Milliseconds()) {
		return fmt.Errorf("the wall clock (%v) is more than clock-jump-ms-max ahead of the last timestamp; correct this "+
			"machine's clock, or raise the setting if the cluster really was down that long", now)
	}
	o.term, o.bound = term, bound
	o.revokeLocked()
	o.base = max(wall, bound+1, o.last+1)
	o.early = o.base.UnixMilli() - wall.UnixMilli()
	o.since = o.clock.Mono()
	o.last = o.base
	return nil
}

// follow stops allocating.
func (o *oracle) follow() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.term = 0
	o.revokeLocked()
}

// leads reports whether the oracle allocates timestamps.
func (o *oracle) leads() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.term != 0
}

func (o *oracle) approximate() op.Timestamp {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.term == 0 {
		return 0
	}
	return max(o.last, o.physical())
}

// physical returns the current physical time. The caller must hold mu.
func (o *oracle) physical() op.Timestamp {
	passed := (o.clock.Mono() - o.since).Milliseconds()
	return o.base.Add(passed - min(passed/slewDivisor, o.early))
}

// Next allocates n consecutive timestamps and returns the first.
func (o *oracle) Next(ctx context.Context, n int) (op.Timestamp, error) {
	if err := o.confirm(ctx); err != nil {
		return 0, err
	}
	return o.nextUnconfirmed(ctx, n)
}

// nextUnconfirmed is like Next, but the caller must confirm the leadership.
func (o *oracle) nextUnconfirmed(ctx context.Context, n int) (op.Timestamp, error) {
	for {
		first, wait, err := o.take(n)
		if err != nil || wait == nil {
			return first, err
		}
		select {
		case <-wait.done:
			if wait.err != nil {
				return 0, wait.err
			}
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// take allocates timestamps below the bound, or returns the proposal to wait for.
func (o *oracle) take(n int) (first op.Timestamp, wait *boundProposal, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.takeLocked(n)
}

func (o *oracle) takeLocked(n int) (first op.Timestamp, wait *boundProposal, err error) {
	if o.term == 0 {
		return 0, nil, errNotLeader
	}
	first = max(o.last+1, o.physical())
	end := first + op.Timestamp(n)
	if end > op.MaxTimestamp {
		return 0, nil, errors.New("timestamps are exhausted")
	}
	if end.Add(o.ahead.Milliseconds()/2) > o.bound && o.proposal == nil {
		o.proposal = &boundProposal{done: make(chan struct{})}
		o.running.Add(1)
		go o.raiseBound(o.term, end.Add(o.ahead.Milliseconds()), o.proposal)
	}
	if end > o.bound {
		return 0, o.proposal, nil
	}
	o.last = end - 1
	return first, nil, nil
}

func (o *oracle) nextLocal(t partition.LeaderEpoch, n int) (first op.Timestamp, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.fastPath != t {
		return 0, false
	}
	first, wait, err := o.takeLocked(n)
	return first, wait == nil && err == nil
}

// enable enables the fast path for a leader epoch, unless it was revoked after the caller read
// revocationCount. In between, the caller must have had a quorum confirm the TSO leadership.
func (o *oracle) enable(t partition.LeaderEpoch, revocationCount uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.revocations == revocationCount {
		o.fastPath = t
	}
}

func (o *oracle) enabled(t partition.LeaderEpoch) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.fastPath == t
}

func (o *oracle) revocationCount() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.revocations
}

func (o *oracle) revoke() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.revokeLocked()
}

func (o *oracle) revokeLocked() {
	o.fastPath = partition.LeaderEpoch{}
	o.revocations++
}

// raiseBound proposes a higher bound and completes r.
func (o *oracle) raiseBound(term uint64, until op.Timestamp, r *boundProposal) {
	defer o.running.Done()
	ctx, cancel := context.WithTimeout(context.Background(), o.ahead)
	bound, err := o.raise(ctx, until)
	cancel()
	o.mu.Lock()
	if err == nil && o.term == term {
		o.bound = max(o.bound, bound)
	}
	o.proposal = nil
	o.mu.Unlock()
	r.err = err
	close(r.done)
}

// close stops allocating and waits for the proposal in flight.
func (o *oracle) close() {
	o.follow()
	o.running.Wait()
}

// advance makes the next timestamp greater than to.
func (o *oracle) advance(to op.Timestamp) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.term == 0 {
		return errNotLeader
	}
	o.last = max(o.last, to)
	return nil
}
