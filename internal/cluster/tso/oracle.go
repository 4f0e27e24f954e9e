package tso

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/guard"
	"kahuna/internal/op"
)

// oracle allocates timestamps while this node leads the meta group. It keeps three invariants:
//
//  1. Every timestamp is below the bound in the meta group's log. A new leader starts above the bound, or
//     above the highest timestamp that the witnesses know (witness.go). Timestamps therefore never repeat
//     or decrease, whatever the clocks do.
//  2. A timestamp is valid only if a quorum confirmed the leadership after the request arrived, so
//     a deposed leader returns none. If the caller is a meta voter and the two nodes form a quorum,
//     the caller confirms the term itself when it has the response (fetchOnce), which saves a round
//     trip. A distant caller asks the other voters itself (voters.go). The only exception is the fast
//     path in fastpath.go.
//  3. The physical part advances no faster than real time, so no key expires early. It steps forward only
//     if the wall clocks of a majority do (wallclock.go).
type oracle struct {
	clock clock.Clock
	// jump is Config.MaxJump.
	jump time.Duration
	// confirm has a quorum confirm the leadership after the call begins.
	confirm func(ctx context.Context) error
	// raise raises the bound through the log and returns the new bound.
	raise func(until op.Timestamp) (op.Timestamp, error)
	// witness receives the last timestamp when the leadership ends.
	witness *witness
	// pollWanted asks for a poll of the wall clocks, whose result goes to steer. Its capacity is 1.
	pollWanted chan struct{}

	mu    sync.Mutex
	term  uint64       // The term of the current leadership, or 0 on a follower.
	last  op.Timestamp // The last allocated timestamp.
	bound op.Timestamp // The bound in the log.
	reach reach        // How far ahead the oracle sets the bound.
	// raiseTook is how long the last proposal of a bound in this term has taken, or else the first commit.
	raiseTook time.Duration
	time      timeBase
	// stepOrigin is the origin above which this node's wall clock has stepped forward since the last poll.
	stepOrigin time.Duration
	proposal   *obstacle     // Ends with the next proposal of a higher bound. It is nil unless one is in flight.
	proposals  int           // How many are in flight.
	proposed   time.Duration // When the last one began, on the monotonic clock.
	poll       *obstacle     // The poll of the wall clocks that allocations wait for, or nil.
	running    sync.WaitGroup

	announced guard.Table

	fastPath    partition.LeaderEpoch // The leader epoch that may use the fast path, or zero.
	revocations uint64                // How many times the fast path was revoked.
}

// reach is how far ahead the oracle sets the bound. The oracle raises the bound when half of that distance is left, and
// stops if the proposal takes longer. The distance therefore grows while the disks are slow.
type reach struct{ least, most time.Duration }

// raisesPerDistance lets a proposal take three times as long as the previous one before the oracle stops.
const raisesPerDistance = 6

// distance returns the distance of the next bound after a proposal that has taken took.
func (r reach) distance(took time.Duration) time.Duration {
	return max(r.least, min(raisesPerDistance*took, r.most))
}

// burstMilli is how far the counter may carry timestamps ahead of cluster time before allocations wait.
const burstMilli = 5

// obstacle is something that an allocation must wait for.
type obstacle struct {
	done chan struct{} // Closed when err is set.
	err  error
}

func newObstacle() *obstacle { return &obstacle{done: make(chan struct{})} }

var errNotLeader = errors.New("this node is not the leader of the timestamp oracle")

// leadership holds the values with which an oracle starts.
type leadership struct {
	term      uint64
	bound     op.Timestamp  // The bound in the log.
	highWater op.Timestamp  // No earlier leader has returned a higher timestamp.
	origin    time.Duration // The origin of cluster time, unless the high-water mark is ahead of it.
	reach     reach
	// commitTook is how long the first commit of the term has taken. On slow disks, a first bound at the least
	// distance would have passed by the time that it commits.
	commitTook time.Duration
}

// lead starts allocating above the high-water mark.
func (o *oracle) lead(l leadership) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	mono := o.clock.Mono()
	if err := o.checkJump(l.bound, l.origin+mono); err != nil {
		return err
	}
	o.term, o.bound, o.reach, o.raiseTook = l.term, l.bound, l.reach, l.commitTook
	o.revokeLocked()
	o.last = l.highWater
	o.announced.RaiseFloor(l.highWater)
	o.time = timeBase{origin: max(l.origin, timeOf(l.highWater)-mono), since: mono}
	o.watchForStep(wallOrigin(o.clock).high)
	return nil
}

// checkJump fails if now is so far ahead of the bound that it must be wrong, because timestamps could
// never go back.
func (o *oracle) checkJump(bound op.Timestamp, now time.Duration) error {
	if bound == 0 || now-timeOf(bound) <= o.jump {
		return nil
	}
	return fmt.Errorf("the wall clock (%v) is more than clock-jump-ms-max ahead of the last timestamp; correct this "+
		"machine's clock, or raise the setting if the cluster really was down that long", time.Unix(0, int64(now)).UTC())
}

// steer moves cluster time towards the wall clocks of a majority, and resumes the allocations that
// waited for a poll. It returns the size of the step if it made one.
func (o *oracle) steer(poll *clockPoll) (step time.Duration, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if poll.hasMajority() {
		mono, agreed := o.clock.Mono(), poll.agreed()
		err = o.checkJump(o.bound, agreed.low+mono)
		if err == nil {
			step = o.time.steer(mono, agreed)
		}
	}
	o.watchForStep(poll.own.high)
	return step, err
}

// watchForStep records the origin of this node's wall clock, and resumes the allocations that waited
// for a poll. The caller must hold mu.
//
// After a suspend, cluster time is behind until the next poll, and a key that got its expiry time
// meanwhile would expire early. Allocations therefore wait for a poll once the wall clock has stepped
// forward. They do not wait again for a clock that the majority has outvoted.
func (o *oracle) watchForStep(own time.Duration) {
	o.stepOrigin = max(own, o.time.origin) + lagMax
	if own > o.time.origin+lagMax {
		o.stepOrigin = math.MaxInt64
	}
	o.endPoll()
}

func (o *oracle) endPoll() {
	if o.poll != nil {
		close(o.poll.done)
		o.poll = nil
	}
}

// follow stops allocating.
func (o *oracle) follow() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.witness.observe(o.approximateLocked(), 0)
	o.term = 0
	o.revokeLocked()
	o.endPoll()
}

// leads reports whether the oracle allocates timestamps.
func (o *oracle) leads() bool { return o.currentTerm() != 0 }

func (o *oracle) currentTerm() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.term
}

// approximate returns the current timestamp, which is at or above all allocated ones, or 0 on a follower.
func (o *oracle) approximate() op.Timestamp {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.approximateLocked()
}

func (o *oracle) approximateLocked() op.Timestamp {
	if o.term == 0 {
		return 0
	}
	return max(o.last, timestampAt(o.time.at(o.clock.Mono())))
}

// request asks for consecutive timestamps. Nodes exchange it in the order of its fields.
type request struct {
	count  uint64
	notice guard.Notice
}

// grant is a range of allocated timestamps. It is valid once a quorum has confirmed its term. Nodes exchange it in the
// order of its fields.
type grant struct {
	first  op.Timestamp
	term   uint64
	latest []op.Timestamp // see guard.Table.Serve
}

// next serves a request.
func (o *oracle) next(ctx context.Context, req *request) (grant, error) {
	g, err := o.nextUnconfirmed(ctx, req)
	if err != nil {
		return grant{}, err
	}
	if err := o.confirmTerm(ctx, g.term); err != nil {
		return grant{}, err
	}
	return g, nil
}

// Next allocates n consecutive timestamps that are not for a log entry, and returns the first.
func (o *oracle) Next(ctx context.Context, n int) (op.Timestamp, error) {
	g, err := o.next(ctx, &request{count: uint64(n)})
	return g.first, err
}

// confirmTerm has a quorum witness all allocated timestamps, and confirm that this node leads in term.
func (o *oracle) confirmTerm(ctx context.Context, term uint64) error {
	if err := o.confirm(ctx); err != nil {
		return err
	}
	if o.currentTerm() != term { // The quorum may have confirmed a later leadership of this node.
		return errNotLeader
	}
	return nil
}

// nextUnconfirmed is like next, but the caller must confirm the leadership.
func (o *oracle) nextUnconfirmed(ctx context.Context, req *request) (grant, error) {
	for {
		g, wait, err := o.take(req)
		if err != nil || wait == nil {
			return g, err
		}
		select {
		case <-wait.done:
			if wait.err != nil {
				return grant{}, wait.err
			}
		case <-ctx.Done():
			return grant{}, ctx.Err()
		}
	}
}

// take allocates timestamps, or returns the obstacle to wait for.
func (o *oracle) take(req *request) (g grant, wait *obstacle, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.takeLocked(req)
}

func (o *oracle) takeLocked(req *request) (g grant, wait *obstacle, err error) {
	if o.term == 0 {
		return g, nil, errNotLeader
	}
	wall := time.Duration(o.clock.Wall().UnixNano())
	mono := o.clock.Mono()
	if wall-mono > o.stepOrigin {
		return g, o.requestPoll(), nil
	}
	now := timestampAt(o.time.at(mono))
	if o.last > now.Add(burstMilli) {
		pause := newObstacle()
		time.AfterFunc(timeOf(o.last)-timeOf(now), func() { close(pause.done) })
		return g, pause, nil
	}
	first := max(o.last+1, now)
	end := first + op.Timestamp(req.count)
	if end > op.MaxTimestamp {
		return g, nil, errors.New("timestamps are exhausted")
	}
	o.keepBoundAhead(end)
	if end > o.bound {
		return g, o.proposal, nil
	}
	o.last = end - 1
	return grant{first, o.term, o.announced.Serve(&req.notice, first, o.last)}, nil, nil
}

// requestPoll asks for a poll of the wall clocks. The caller must hold mu.
func (o *oracle) requestPoll() *obstacle {
	if o.poll == nil {
		o.poll = newObstacle()
		notify.Send(o.pollWanted)
	}
	return o.poll
}

// keepBoundAhead starts raising the bound if it is too close to now. The caller must hold mu.
//
// Slow proposals overlap. One that began only after the last had ended could miss the next log entry, and two entries
// of a slow disk take more than half of the greatest distance.
func (o *oracle) keepBoundAhead(now op.Timestamp) {
	ahead := o.reach.distance(o.raiseTook)
	margin := min(max(ahead, raisesPerDistance*o.raiseTook)/2, ahead*3/4)
	if now.Add(margin.Milliseconds()) <= o.bound || o.proposals > 0 && o.clock.Mono()-o.proposed < ahead/4 {
		return
	}
	if o.proposals == 0 {
		o.proposal = newObstacle()
	}
	o.proposals++
	o.proposed = o.clock.Mono()
	o.running.Add(1)
	go o.raiseBound(o.term, now.Add(ahead.Milliseconds()))
}

// maintain sets the distance of the bound and raises it if necessary, so that an allocation after a
// pause need not wait.
func (o *oracle) maintain(r reach) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reach = r
	if o.term != 0 {
		o.keepBoundAhead(o.approximateLocked())
	}
}

func (o *oracle) nextLocal(t partition.LeaderEpoch, n int) (first op.Timestamp, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.fastPath != t {
		return 0, false
	}
	g, wait, err := o.takeLocked(&request{uint64(n), guard.Notice{Everything: true}}) // The fast path has no notice.
	return g.first, wait == nil && err == nil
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

// raiseBound proposes a higher bound and resumes the allocations that wait for one.
func (o *oracle) raiseBound(term uint64, until op.Timestamp) {
	defer o.running.Done()
	began := o.clock.Mono()
	bound, err := o.raise(until)
	o.mu.Lock()
	if o.term == term {
		o.raiseTook = o.clock.Mono() - began
		if err == nil {
			o.bound = max(o.bound, bound)
		}
	}
	r := o.proposal
	o.proposal = nil
	o.proposals--
	if o.proposals > 0 {
		o.proposal = newObstacle()
	}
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
	mono := o.clock.Mono()
	o.last = max(o.last, to)
	o.time = timeBase{origin: max(o.time.originAt(mono), timeOf(to)-mono), since: mono}
	return nil
}
