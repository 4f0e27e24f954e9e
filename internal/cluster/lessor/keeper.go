package lessor

import (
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

func interval(ttlMilli int64) time.Duration {
	return min(max(time.Duration(ttlMilli/3)*time.Millisecond, intervalMin), intervalMax)
}

// SlackMilli returns the op.LeaseState.SlackMilli of a lease that is bound to a connection.
func SlackMilli(ttlMilli int64) int64 { return max(interval(ttlMilli), slackMin).Milliseconds() }

// Connection is the set of leases that are bound to one client connection. The zero value is empty.
type Connection struct {
	leases map[*kept]struct{} // guarded by keeper.mu
}

// kept is a lease that the node renews.
type kept struct {
	id       op.LeaseID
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

// Bind renews a lease until it ends or Unbind is called. It must have been granted with SlackMilli.
func (s *Service) Bind(c *Connection, id op.LeaseID, ttlMilli int64) error {
	k := &s.keeper
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.count == KeptMax {
		return fmt.Errorf("%w: this node already renews %d leases; use another node", router.ErrTryAgain, KeptMax)
	}
	if c.leases == nil {
		c.leases = map[*kept]struct{}{}
	}
	e := &kept{id: id, ttlMilli: ttlMilli, conn: c}
	c.leases[e] = struct{}{}
	k.count++
	k.schedule(e, interval(ttlMilli))
	return nil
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
	for e := range c.leases {
		e.conn = nil
		if _, scheduled := k.due[e.due][e]; scheduled {
			delete(k.due[e.due], e)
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
	ops, last := make([]op.Op, len(batch)), make([]bool, len(batch))
	k.mu.Lock()
	for i, e := range batch {
		o := &op.LeaseRenew{ID: e.id, Caller: admin, SetSlack: true}
		ops[i] = o
		last[i] = e.conn == nil
		if !last[i] {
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
		switch {
		case last[i] || applied && !out[i].Done:
			k.drop(e)
		case !applied:
			k.schedule(e, renewRetry)
		case e.conn == nil || e.ttlMilli != out[i].Int: // LEASE RENEW may change the length.
			e.ttlMilli = out[i].Int
			k.schedule(e, 0)
		default:
			k.schedule(e, max(interval(e.ttlMilli)-time.Since(sent), 0))
		}
	}
}

func (k *keeper) drop(e *kept) {
	k.count--
	if e.conn != nil {
		delete(e.conn.leases, e)
	}
}
