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
	r.setDue(s, ends.Add(-s.ttl*2/3))
	context.AfterFunc(ctx, func() { r.remove(s) })
}

func (r *renewer) remove(s *schedule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.schedules, s)
	if len(r.schedules) == 0 {
		r.timer.Stop()
		r.wakes = time.Time{}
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

// batchResult is the outcome of one attempt at a batch.
type batchResult struct {
	began time.Time
	// dispatched is set if the server has received the renewals, so that one of their partitions may be at fault.
	dispatched bool
	errs       []error // for each renewal
}

// send makes one attempt at each renewal of a batch, and plans the next ones.
func (r *renewer) send(batch []*schedule) {
	batch = slices.DeleteFunc(batch, func(s *schedule) bool { return s.ctx.Err() != nil })
	if len(batch) == 0 {
		return
	}
	result := r.attempt(batch)
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.pool.clock.now()
	for i, s := range batch {
		switch err := result.errs[i]; {
		case s.ctx.Err() != nil:
		case errors.Is(err, ErrLost):
			s.lost(err)
		default:
			r.setDue(s, s.record(err, &result, now))
		}
	}
}

// record notes the outcome of an attempt, and returns when the next one is due. The caller holds renewer.mu.
func (s *schedule) record(err error, result *batchResult, now time.Time) (due time.Time) {
	s.err = err
	if err == nil {
		s.failures, s.batchMax, s.ends = 0, batchMax, result.began.Add(s.ttl)
		s.expires(s.ends)
		return result.began.Add(s.ttl / 3)
	}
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

// attempt sends a batch to one server. If that fails, the pool moves on to the next server.
func (r *renewer) attempt(batch []*schedule) batchResult {
	renewals := make([]renewal, len(batch))
	timeout, unanswered, fresh := callTimeout, false, false
	for i, s := range batch {
		renewals[i] = s.renewal
		timeout = min(timeout, s.timeout())
		unanswered, fresh = unanswered || broken(s.err), fresh || wantsNewConnection(s.err)
	}
	result := batchResult{began: r.pool.clock.now()}
	exchange := func(ctx context.Context, c *Client) error {
		if err := once(ctx, timeout, func(ctx context.Context) error { return c.precheck(ctx, len(batch), unanswered) }); err != nil {
			return err
		}
		result.dispatched, result.errs = true, c.renewAll(ctx, renewals)
		if i := slices.IndexFunc(result.errs, func(err error) bool { return Unchanged(err) || Uncertain(err) }); i >= 0 {
			return result.errs[i]
		}
		return nil
	}
	limit := timeout
	if unanswered {
		limit = min(2*timeout, callTimeout)
	}
	var err error
	if s := batch[0]; s.check {
		err = r.pool.onceApart(s.name, limit, s.failures, exchange)
	} else {
		err = r.pool.onceReserved(s.name, limit, fresh, exchange)
	}
	if !result.dispatched {
		result.errs = slices.Repeat([]error{err}, len(batch))
	}
	return result
}

// precheck connects and checks the server before it gets a batch of renewals. That tells a failed server from a failed
// partition, which saves splitting the batch.
func (c *Client) precheck(ctx context.Context, renewals int, unanswered bool) error {
	if err := c.connect(ctx); err != nil {
		return err
	}
	var err error
	switch {
	case unanswered:
		_, err = c.Do(ctx, "TIMESTAMP")
	case renewals > 1 && !c.conn.trusted():
		err = c.ping(ctx)
	}
	if Unchanged(err) || Uncertain(err) {
		return err
	}
	return nil // The user may lack the permission for these commands.
}
