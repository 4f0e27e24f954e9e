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

// oracle is the global clock: it gives out timestamps while this node leads the meta group.
//
//  1. No timestamp at or above the bound, which is in the meta group's log, is given out; a new leader starts above the bound
//     it finds. So no timestamp is given out twice, and none below one that was given out before, whatever the wall clocks do.
//  2. Timestamps are taken for given out only after leadership was confirmed by a quorum, later than the request arrived. So a leader
//     that was deposed gives out none. Who asks from another node that is a voter of the meta group, where two of them are a quorum, is the
//     other half of it himself: he confirms when he has the answer (askClock), which saves a round between nodes.
//     The only partition of a cluster may do without (resident.go).
//  3. The physical part goes on by monotonic elapsed time; the wall clock is read once, when leadership begins, and held against
//     those of others if it would make time leap (wallclock.go). Where it begins ahead of the wall clock, for it begins above the bound,
//     it goes slower until it no longer is: else each change of leaders would add to that, and keys with EXAT expire ever earlier.
type oracle struct {
	clock clock.Clock
	// ahead is how far ahead of what was given out the bound is put, and so how much further on the clock may be after a restart
	// than before it. Half of it is left when the next one is asked for.
	ahead   time.Duration
	jump    time.Duration                                                       // a wall clock further ahead of the bound than this is not believed
	confirm func(ctx context.Context) error                                     // leadership, by a quorum, from now on
	raise   func(ctx context.Context, until op.Timestamp) (op.Timestamp, error) // the bound, through the log

	mu      sync.Mutex
	term    uint64        // of the leadership that the following is of; 0: none
	last    op.Timestamp  // given out
	bound   op.Timestamp  // in the log
	base    op.Timestamp  // physical part at leadership start,
	since   time.Duration // on the monotonic clock
	early   int64         // how many milliseconds base is ahead of what the wall clock said then
	raising *raising      // under way; nil when none is
	running sync.WaitGroup

	fastPath    partition.Tenure // who takes timestamps unconfirmed; zero: nobody
	revocations uint64           // how often there was none from then on
}

// slower is by which part the clock goes slower while it is ahead of the wall clock.
const slewDivisor = 100

// raising is an attempt to raise the bound.
type raising struct {
	done chan struct{} // closed at its end
	err  error
}

var errNotLeader = errors.New("cluster: this node does not lead the clock")

// lead starts giving out timestamps above a bound that was found in the log, by a wall clock. It refuses when that is so far ahead of
// the bound that it must be wrong: time could not be turned back.
func (o *oracle) lead(term uint64, bound op.Timestamp, now time.Time) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	wall := op.FromUnixMilli(now.UnixMilli())
	if bound > 0 && wall > bound.Add(o.jump.Milliseconds()) {
		return fmt.Errorf("the wall clock says %v, which is more than clock-jump-ms-max ahead of the cluster's clock: set the "+
			"machine's clock right, or raise the setting if the cluster was really down for so long", now)
	}
	o.term, o.bound = term, bound
	o.revokeLocked()
	o.base = max(wall, bound+1, o.last+1)
	o.early = o.base.UnixMilli() - wall.UnixMilli()
	o.since = o.clock.Mono()
	o.last = o.base
	return nil
}

// follow ends it.
func (o *oracle) follow() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.term = 0
	o.revokeLocked()
}

// about tells about what time it is, giving out nothing and asking nobody; 0 when this node does not lead the clock.
func (o *oracle) approximate() op.Timestamp {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.term == 0 {
		return 0
	}
	return max(o.last, o.physical())
}

// physical is what time it is. mu is held.
func (o *oracle) physical() op.Timestamp {
	passed := (o.clock.Mono() - o.since).Milliseconds()
	return o.base.Add(passed - min(passed/slewDivisor, o.early))
}

// Next takes n timestamps in a row and returns the first.
func (o *oracle) Next(ctx context.Context, n int) (op.Timestamp, error) {
	if err := o.confirm(ctx); err != nil {
		return 0, err
	}
	return o.nextUnconfirmed(ctx, n)
}

// unconfirmed is Next for who sees to the confirmation.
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

// take takes timestamps below the bound, or gives the raising of the bound to wait for.
func (o *oracle) take(n int) (first op.Timestamp, wait *raising, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.takeLocked(n)
}

// grant is take; mu is held.
func (o *oracle) takeLocked(n int) (first op.Timestamp, wait *raising, err error) {
	if o.term == 0 {
		return 0, nil, errNotLeader
	}
	first = max(o.last+1, o.physical())
	end := first + op.Timestamp(n)
	if end > op.MaxTimestamp {
		return 0, nil, errors.New("cluster: the clock has come to its end")
	}
	if end.Add(o.ahead.Milliseconds()/2) > o.bound && o.raising == nil {
		o.raising = &raising{done: make(chan struct{})}
		o.running.Add(1)
		go o.raiseBound(o.term, end.Add(o.ahead.Milliseconds()), o.raising)
	}
	if end > o.bound {
		return 0, o.raising, nil
	}
	o.last = end - 1
	return first, nil, nil
}

// forResident takes n timestamps in a row for an entry of the resident (resident.go). Not ok: it is none, or they are to be waited for.
func (o *oracle) nextLocal(t partition.Tenure, n int) (first op.Timestamp, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.fastPath != t {
		return 0, false
	}
	first, wait, err := o.takeLocked(n)
	return first, wait == nil && err == nil
}

// admit makes a partition the resident, unless somebody had it vacated since vacancies was asked. In between, a quorum has confirmed that this
// node leads the clock.
func (o *oracle) enable(t partition.Tenure, revocationCount uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.revocations == revocationCount {
		o.fastPath = t
	}
}

func (o *oracle) enabled(t partition.Tenure) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.fastPath == t
}

func (o *oracle) revocationCount() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.revocations
}

// vacate ends the residence. No timestamp is taken by it afterwards.
func (o *oracle) revoke() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.revokeLocked()
}

// leave is vacate; mu is held.
func (o *oracle) revokeLocked() {
	o.fastPath = partition.Tenure{}
	o.revocations++
}

// raiseBound puts a higher bound into the log.
func (o *oracle) raiseBound(term uint64, until op.Timestamp, r *raising) {
	defer o.running.Done()
	ctx, cancel := context.WithTimeout(context.Background(), o.ahead)
	bound, err := o.raise(ctx, until)
	cancel()
	o.mu.Lock()
	if err == nil && o.term == term {
		o.bound = max(o.bound, bound)
	}
	o.raising = nil
	o.mu.Unlock()
	r.err = err
	close(r.done)
}

// close waits for what was started. Nobody asks any more.
func (o *oracle) close() {
	o.follow()
	o.running.Wait()
}

// advance makes the next timestamp larger than one.
func (o *oracle) advance(to op.Timestamp) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.term == 0 {
		return errNotLeader
	}
	o.last = max(o.last, to)
	return nil
}
