package lessor

import (
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

const (
	// The time between two renewals is a third of the lease's length, within these limits.
	intervalMin = 100 * time.Millisecond
	intervalMax = time.Minute
	// slackMin leaves a short lease time for a slow renewal.
	slackMin = 500 * time.Millisecond
	// renewRetry is the delay after a renewal that failed.
	renewRetry = 50 * time.Millisecond
	// KeptMax is the number of leases that one node renews for its connections.
	KeptMax = 1 << 20
)

// The slack of the shortest lease covers the time until its next renewal, and one retry.
const _ = uint64(slackMin - intervalMin - renewRetry)

func interval(ttlMilli int64) time.Duration {
	return min(max(time.Duration(ttlMilli/3)*time.Millisecond, intervalMin), intervalMax)
}

// SlackMilli returns the op.LeaseState.SlackMilli of a lease that is bound to a connection.
func SlackMilli(ttlMilli int64) int64 { return max(interval(ttlMilli), slackMin).Milliseconds() }

// Connection is the set of leases that are bound to one client connection. The zero value is empty.
type Connection struct {
	leases map[op.LeaseID]*kept // guarded by keeper.mu
}

// kept is a lease that the node renews.
type kept struct {
	id       op.LeaseID
	binding  op.Timestamp // see op.LeaseState
	ttlMilli int64
	conn     *Connection   // nil once it has closed: the next renewal is the last
	due      time.Duration // the time of the next renewal, since keeper.epoch
}

// keeper renews the leases of connections. A lease has at most one renewal in flight.
type keeper struct {
	s     *Service
	epoch time.Time

	mu sync.Mutex
	// due holds the leases without a renewal in flight, by kept.due. Each set has a timer.
	due   map[time.Duration]map[*kept]struct{}
	count int
}

// Bind renews a new lease until it ends, Unbind is called, or it is bound to another connection. It
// must have been granted with SlackMilli.
func (s *Service) Bind(c *Connection, id op.LeaseID, ttlMilli int64) error {
	if err := s.keeper.checkRoom(); err != nil {
		return err
	}
	s.keeper.add(&kept{id: id, ttlMilli: ttlMilli, conn: c})
	return nil
}

// Rebind applies a client's renewal, and binds the lease to its connection instead of any other. The
// outcome is that of the renewal. gone reports whether the client has disconnected.
func (s *Service) Rebind(ctx context.Context, c *Connection, renew op.LeaseRenew, gone func() bool) op.Outcome {
	if err := s.keeper.checkRoom(); err != nil {
		return op.Outcome{Err: err}
	}
	out := s.replaceBinding(ctx, renew, SlackMilli, gone)
	if out.Err == nil && out.Done {
		s.keeper.add(&kept{id: renew.ID, binding: out.TS, ttlMilli: out.TTLMilli(), conn: c})
	}
	return out
}

// Adopt is like Rebind, but no connection keeps the lease. The client renews it with the new binding,
// which the outcome has in TS.
func (s *Service) Adopt(ctx context.Context, renew op.LeaseRenew, gone func() bool) op.Outcome {
	return s.replaceBinding(ctx, renew, func(int64) int64 { return 0 }, gone)
}

// replaceBinding renews a lease with a new binding. slack returns the slack for the lease's length.
//
// A client that gets no reply closes its connection and binds the lease elsewhere. If this node has
// stalled, it must not take the lease back afterwards. It therefore reads the binding, then checks
// that the client is still there, and replaces only the binding that it has read.
func (s *Service) replaceBinding(ctx context.Context, renew op.LeaseRenew, slack func(ttlMilli int64) int64, gone func() bool) op.Outcome {
	for range conflictAttempts {
		state, version, err := s.readLease(ctx, renew.ID)
		if err != nil || !version.Live {
			return op.Outcome{Err: err}
		}
		if gone() {
			return op.Outcome{Err: fmt.Errorf("%w: lease %d was not bound, because the connection is closing", router.ErrTryAgain, renew.ID)}
		}
		o := renew
		o.SetSlack, o.SlackMilli = true, slack(cmp.Or(renew.TTLMilli, state.TTLMilli))
		o.Rebind, o.Binding = true, state.Binding
		if out := s.router.Do(ctx, []op.Op{&o})[0]; out.Status != op.Mismatch {
			return out
		}
	}
	return op.Outcome{Err: fmt.Errorf("%w: other connections are binding lease %d at the same time", router.ErrTryAgain, renew.ID)}
}

// readLease returns the record of a lease and its version, which is not Live if there is no record.
func (s *Service) readLease(ctx context.Context, id op.LeaseID) (state op.LeaseState, version op.ReadVersion, err error) {
	record, err := do(ctx, s.router, &op.Version{Name: id.Name(), Full: true})
	if err != nil || !record[0].Found {
		return state, version, err
	}
	state, err = op.DecodeLease(record[0].Value)
	if err != nil {
		return state, version, fmt.Errorf("%w: the record of lease %d is damaged", router.ErrFault, id)
	}
	return state, op.ReadVersion{Name: id.Name(), TS: record[0].TS, Live: true}, nil
}

// checkRoom returns an error if the node cannot renew another lease.
func (k *keeper) checkRoom() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.count >= KeptMax {
		return fmt.Errorf("%w: this node already renews %d leases; use another node", router.ErrTryAgain, KeptMax)
	}
	return nil
}

// add starts to renew a lease. If its connection has bound it before, the earlier binding is dropped:
// at once, or when its renewal in flight is refused.
func (k *keeper) add(e *kept) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if old := e.conn.leases[e.id]; old != nil && k.unschedule(old) {
		k.drop(old)
	} else if old != nil {
		old.conn = nil
	}
	if e.conn.leases == nil {
		e.conn.leases = map[op.LeaseID]*kept{}
	}
	e.conn.leases[e.id] = e
	k.count++
	k.schedule(e, interval(e.ttlMilli))
}

// Binds reports whether the node renews a lease for a connection.
func (s *Service) Binds(c *Connection) bool {
	s.keeper.mu.Lock()
	defer s.keeper.mu.Unlock()
	return len(c.leases) > 0
}

// Unbind renews the leases of a closed connection a last time, without slack.
func (s *Service) Unbind(c *Connection) {
	k := &s.keeper
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, e := range c.leases {
		e.conn = nil
		if k.unschedule(e) {
			k.schedule(e, 0)
		}
	}
	c.leases = nil
}

// schedule queues the next renewal. It rounds the time down by up to an eighth of the delay, so that
// renewals share log entries. The caller holds k.mu.
func (k *keeper) schedule(e *kept, delay time.Duration) {
	grid := max(time.Duration(1)<<bits.Len64(uint64(delay/16)), time.Millisecond)
	now := time.Since(k.epoch)
	due := (now + delay).Truncate(grid)
	if k.due[due] == nil {
		k.due[due] = map[*kept]struct{}{}
		time.AfterFunc(due-now, func() { k.renewDue(due) })
	}
	e.due = due
	k.due[due][e] = struct{}{}
}

// unschedule cancels the next renewal. It returns false if a renewal is in flight instead. The caller
// holds k.mu.
func (k *keeper) unschedule(e *kept) bool {
	_, scheduled := k.due[e.due][e]
	delete(k.due[e.due], e)
	return scheduled
}

// renewDue sends the renewals that are due at a time. Each partition gets its own requests, so that one
// without a leader does not delay the others.
func (k *keeper) renewDue(due time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.s.ctx.Err() != nil {
		return
	}
	byPartition := map[uint32][]*kept{}
	for e := range k.due[due] {
		id := k.s.router.Partition(e.id.Name())
		byPartition[id] = append(byPartition[id], e)
	}
	delete(k.due, due)
	for _, all := range byPartition {
		k.s.running.Go(func() {
			for batch := range slices.Chunk(all, router.BatchOpsMax) {
				k.renew(batch)
			}
		})
	}
}

// renew does not wait for intents, because the rest of the batch would wait too.
func (k *keeper) renew(batch []*kept) {
	ops, final := make([]op.Op, len(batch)), make([]bool, len(batch))
	k.mu.Lock()
	for i, e := range batch {
		o := &op.LeaseRenew{ID: e.id, Caller: admin, SetSlack: true, Binding: e.binding}
		ops[i] = o
		final[i] = e.conn == nil // The connection has closed, so this renewal only removes the slack.
		if !final[i] {
			o.SlackMilli = SlackMilli(e.ttlMilli)
		}
	}
	k.mu.Unlock()
	sent := time.Now()
	out := k.s.router.Try(k.s.ctx, ops)
	k.mu.Lock()
	defer k.mu.Unlock()
	for i, e := range batch {
		applied := out[i].Err == nil && out[i].Status == op.OK
		ended := applied && !out[i].Done
		rebound := out[i].Status == op.Mismatch // Another client has adopted the lease.
		switch {
		case final[i], ended, rebound:
			k.drop(e)
		case !applied:
			k.schedule(e, renewRetry)
		case e.conn == nil || e.ttlMilli != out[i].TTLMilli(): // LEASE RENEW may change the length.
			e.ttlMilli = out[i].TTLMilli()
			k.schedule(e, 0)
		default:
			k.schedule(e, max(interval(e.ttlMilli)-time.Since(sent), 0))
		}
	}
}

func (k *keeper) drop(e *kept) {
	k.count--
	if e.conn != nil {
		delete(e.conn.leases, e.id)
	}
}
