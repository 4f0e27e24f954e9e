package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/internal/op"
)

const (
	batchMax       = 1000 // renewals in one batch
	batchParts     = 32   // into which a failed batch is split
	partSendersMax = 64   // parts that are in flight at a time
)

// renewer keeps all holds and leases of a pool alive. It sends the renewals that are due together as one
// pipeline to each server. It has goroutines only while batches are in flight.
//
// Replies come in order, so one name in an unavailable partition holds up its whole batch. The renewals of a failed
// batch are therefore repeated in parts of neighbouring names, each on its own connection. Two such splits isolate
// a name.
//
// A TTL has time for four attempts. An attempt that follows an unanswered one first asks for a timestamp, which needs a
// majority but no disk. If the server has one, its disks may just be slow, and the renewals get twice the time.
type renewer struct {
	pool *Pool

	mu        sync.Mutex // guards the fields below and those of the schedules
	schedules map[*schedule]struct{}
	timer     *time.Timer
	wakes     time.Time     // when the next renewal is due; zero if all are in batches
	suspended time.Duration // the length of the suspends that the schedules know of
	parts     [][]*schedule // those that wait for a sender, the most urgent first
	senders   int           // goroutines that send parts
	slowness  slowness
}

// schedule is the state of one renewal that the renewer repeats. Its times are those of the pool's clock.
type schedule struct {
	renewal
	ctx     context.Context // the renewal ends with it
	slot    uint16
	expires func(ends time.Time)
	lost    func(error)

	ends     time.Time
	due      time.Time // zero while the renewal is in a batch
	batchMax int       // the size of its next batch
	failures int       // since the last success
	err      error     // of the last attempt
}

// add renews something that lasts until at least ends, until ctx ends. It calls expires after each renewal and each
// suspend, and lost with an ErrLost, which ends the renewal. Neither may block. It retries all other errors, even after
// the expiry, because only the server knows whether the lease has ended.
func (r *renewer) add(ctx context.Context, what renewal, ends time.Time, expires func(ends time.Time), lost func(error)) {
	s := &schedule{renewal: what, ctx: ctx, slot: op.Slot([]byte(what.name)), expires: expires, lost: lost, ends: ends, batchMax: batchMax}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.schedules[s] = struct{}{}
	r.setDue(s, s.nextDue(r.pool.clock))
	context.AfterFunc(ctx, func() { r.remove(s) })
}

func (r *renewer) remove(s *schedule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.schedules, s)
	if len(r.schedules) == 0 {
		r.timer.Stop()
		r.wakes, r.slowness = time.Time{}, slowness{}
	}
}

// setDue plans the next attempt of a renewal. The caller holds mu.
func (r *renewer) setDue(s *schedule, due time.Time) {
	s.due = due
	if _, kept := r.schedules[s]; !kept || !r.wakes.IsZero() && !due.Before(r.wakes) {
		return
	}
	r.wakes = due
	r.setTimer()
}

// setTimer makes the timer fire when a renewal is due, or when it is time to look for a suspend. The caller holds mu.
func (r *renewer) setTimer() {
	wait := clockInterval
	if !r.wakes.IsZero() {
		wait = min(wait, r.pool.clock.until(r.wakes))
	}
	if r.timer == nil {
		r.timer = time.AfterFunc(wait, r.tick)
		return
	}
	r.timer.Reset(wait)
}

func (r *renewer) tick() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.schedules) == 0 {
		return
	}
	if suspended := r.pool.clock.suspendedAt(time.Now()); suspended != r.suspended {
		r.suspended = suspended
		for s := range r.schedules {
			s.expires(s.ends)
		}
	}
	if !r.wakes.IsZero() && r.pool.clock.until(r.wakes) <= 0 {
		r.dispatch()
	}
	r.setTimer()
}

// dispatch starts the batches for the renewals that are due or nearly due. The caller holds mu.
func (r *renewer) dispatch() {
	type group struct{ addr, batchMax int }
	groups := map[group][]*schedule{}
	r.wakes = time.Time{}
	now, retrying := r.pool.clock.now(), false
	for s := range r.schedules {
		retrying = retrying || s.failures > 0 && !s.due.IsZero() && !s.due.After(now)
	}
	for s := range r.schedules {
		switch {
		case s.due.IsZero():
		case s.due.Sub(now) > s.earliness(retrying):
			r.setDue(s, s.due)
		default:
			s.due = time.Time{}
			g := group{r.pool.leaderOf(s.name), s.batchMax}
			groups[g] = append(groups[g], s)
		}
	}
	for g, ready := range groups {
		slices.SortFunc(ready, comparePositions)
		for batch := range slices.Chunk(ready, g.batchMax) {
			if g.batchMax == batchMax {
				go r.send(batch)
			} else {
				r.parts = append(r.parts, batch)
			}
		}
	}
	free := partSendersMax - r.senders
	if len(r.parts) > free {
		r.sortParts()
	}
	for range min(free, len(r.parts)) {
		r.senders++
		go r.sendParts()
	}
}

// earliness returns how long before it is due a renewal joins a batch. A failed one joins only other retries, or the
// first parts that have timed out would take all senders.
func (s *schedule) earliness(retrying bool) time.Duration {
	switch {
	case s.failures == 0:
		return s.ttl / 12
	case retrying:
		return s.timeout() / 16
	}
	return 0
}

// comparePositions is the cluster's order of names, in which each partition is one range.
func comparePositions(a, b *schedule) int {
	return cmp.Or(cmp.Compare(a.slot, b.slot), cmp.Compare(a.name, b.name))
}

// sortParts puts the parts first that are the likeliest to be in an available partition: those with few failures,
// and among them those near a name without a failure. The caller holds mu.
func (r *renewer) sortParts() {
	var healthy []*schedule
	for s := range r.schedules {
		if s.failures == 0 {
			healthy = append(healthy, s)
		}
	}
	slices.SortFunc(healthy, comparePositions)
	distances := make(map[*schedule]int, len(r.parts))
	for _, part := range r.parts {
		s, distance := part[0], math.MaxInt
		i, _ := slices.BinarySearchFunc(healthy, s, comparePositions)
		if i > 0 {
			distance = int(s.slot - healthy[i-1].slot)
		}
		if i < len(healthy) {
			distance = min(distance, int(healthy[i].slot-s.slot))
		}
		distances[s] = distance
	}
	slices.SortStableFunc(r.parts, func(a, b []*schedule) int {
		return cmp.Or(cmp.Compare(a[0].failures, b[0].failures), cmp.Compare(distances[a[0]], distances[b[0]]))
	})
}

func (r *renewer) sendParts() {
	for part := r.nextPart(); part != nil; part = r.nextPart() {
		r.send(part)
	}
}

// nextPart returns the most urgent part. If there is none, its caller no longer counts as a sender.
func (r *renewer) nextPart() []*schedule {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.parts) == 0 {
		r.parts = nil
		r.senders--
		return nil
	}
	part := r.parts[0]
	r.parts = r.parts[1:]
	return part
}

// send makes one attempt at each renewal of a batch, and plans the next ones.
func (r *renewer) send(batch []*schedule) {
	batch = slices.DeleteFunc(batch, func(s *schedule) bool { return s.ctx.Err() != nil })
	if len(batch) == 0 {
		return
	}
	plan := r.plan(batch)
	result := r.attempt(batch, plan)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slowness.record(plan, &result, r.pool.clock.now().Sub(result.began))
	for i, s := range batch {
		switch err := result.errs[i]; {
		case s.ctx.Err() != nil:
		case errors.Is(err, ErrLost):
			s.lost(err)
		default:
			r.setDue(s, s.record(err, &result, r.pool.clock))
		}
	}
}

// nextDue returns the time of the next renewal, which is at most a third of the TTL after the last.
func (s *schedule) nextDue(c *clock) time.Time {
	last := s.ends.Add(-s.ttl)
	return last.Add(onGrid(c.standard(last), s.ttl/3, renewalStep))
}

// succeed notes the success of an attempt that began at a time. The caller holds renewer.mu.
func (s *schedule) succeed(began time.Time) {
	s.err, s.failures, s.batchMax, s.ends = nil, 0, batchMax, began.Add(s.ttl)
	s.expires(s.ends)
}

// record notes the outcome of an attempt, and returns when the next one is due. The caller holds renewer.mu.
func (s *schedule) record(err error, result *batchResult, c *clock) (due time.Time) {
	now := c.now()
	if err == nil {
		s.succeed(result.began)
		return s.nextDue(c)
	}
	s.err = err
	s.failures++
	switch {
	case !Unchanged(err) && !Uncertain(err):
		return now.Add(s.timeout())
	case strings.Contains(err.Error(), tooManyClients): // There are no connections for parts.
		s.batchMax = batchMax
	case result.dispatched:
		s.batchMax = (len(result.errs) + batchParts - 1) / batchParts
	}
	// The short pause lets the other parts of a batch time out too, so that all are planned together.
	return now.Add(max(s.timeout()/16, s.timeout()/4-now.Sub(result.began)))
}
