package router

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// refreshDivisor sets when a closed timestamp is renewed: after this fraction of MaxStaleness.
const refreshDivisor = 4

// ReplicaSession tracks what one connection has seen, so that a replica read never returns an older
// state than an earlier reply. The zero value has seen nothing. It is not safe for concurrent use.
type ReplicaSession struct {
	// ranges is the range map that the partition IDs refer to.
	ranges *Routes
	// renew reports that the session may have seen the current state of any partition.
	renew bool
	// after holds the monotonic time at which the session last saw each partition's current state.
	after map[uint32]time.Duration
	// othersAfter is that time for partitions that are not in after.
	othersAfter time.Duration
}

// sessionPartitions is how many partitions a session tracks individually.
const sessionPartitions = 1024

// Renew records that the session may have seen the current state of any partition.
func (s *ReplicaSession) Renew() { s.renew = true }

// begin starts a read. A new range map resets the session, because keys may have changed partition.
func (s *ReplicaSession) begin(now time.Duration, ranges *Routes) {
	if s.renew || s.ranges != ranges {
		s.after, s.othersAfter, s.renew, s.ranges = nil, now, false, ranges
	}
}

func (s *ReplicaSession) since(id uint32) time.Duration {
	if after, ok := s.after[id]; ok {
		return after
	}
	return s.othersAfter
}

// saw records that the session has seen the current state of a partition.
func (s *ReplicaSession) saw(id uint32, now time.Duration) {
	if len(s.after) >= sessionPartitions {
		s.after, s.othersAfter = nil, now
	}
	if s.after == nil {
		s.after = map[uint32]time.Duration{}
	}
	s.after[id] = now
}

// ReplicaReader serves the reads of READONLY connections from local follower replicas. While a
// replica is being read, the reader keeps asking the closer for a fresh closed timestamp (see
// partition.Replica.ReadClosed). Idle replicas cost nothing. A read goes to the leader if the
// replica is too far behind or an intent blocks it.
type ReplicaReader struct {
	r            *Router
	maxStaleness time.Duration
	served       atomic.Uint64 // Operations that local replicas served.
	forwarded    atomic.Uint64 // Operations that went to leaders.
}

// ReadReplicas runs operations for a session that accepts bounded staleness. Local replicas serve
// point reads if they are fresh enough, and the other operations run as in Router.Do. If whole is
// true, replicas must serve all operations from one state; otherwise nothing runs and ok is false.
func (c *ReplicaReader) ReadReplicas(ctx context.Context, s *ReplicaSession, ops []op.Op, whole bool) (out []op.Outcome, ok bool) {
	s.begin(c.r.mono(), c.r.routes.Load())
	out = make([]op.Outcome, len(ops))
	left := c.readLocal(s, ops, out, whole)
	if len(left) == 0 {
		return out, true
	}
	if whole {
		return nil, false
	}
	rest := make([]op.Op, len(left))
	for k, i := range left {
		rest[k] = ops[i]
	}
	for k, end := range c.r.Do(ctx, rest) {
		out[left[k]] = end
	}
	c.sawCurrent(s, rest)
	return out, true
}

// sawCurrent records that leaders have served operations of a session.
func (c *ReplicaReader) sawCurrent(s *ReplicaSession, ops []op.Op) {
	now, routes := c.r.mono(), c.r.routes.Load()
	for _, o := range ops {
		if op.Is(o, op.FanOut) {
			s.Renew()
			continue
		}
		id := routes.Find(o)
		s.saw(id, now)
		if r := c.r.replica(id); r != nil && !r.Leads() && op.Is(o, op.ReplicaRead) {
			// The session can use only timestamps that are closed from now on.
			c.r.closer.refresh(id)
		}
	}
}

// Follows reports whether this node has a replica of the partition that serves a slot.
func (c *ReplicaReader) Follows(slot uint16) bool {
	return c.r.replica(c.r.routes.Load().Slots[slot]) != nil
}

// readLocal serves what local replicas can and returns the indexes of the other operations. To keep
// a connection's order, it serves all or none of a partition's operations, and none at all if any
// operation is not a replica read.
func (c *ReplicaReader) readLocal(s *ReplicaSession, ops []op.Op, out []op.Outcome, whole bool) (left []int) {
	routes := c.r.routes.Load()
	var batches []*batch
	for i, o := range ops {
		if !op.Is(o, op.ReplicaRead) {
			left = append(left, i)
			continue
		}
		id := routes.Find(o)
		b := findBatch(batches, id)
		if b == nil {
			b = &batch{id: id}
			batches = append(batches, b)
		}
		b.index, b.ops = append(b.index, i), append(b.ops, o)
	}
	mixed := len(left) > 0 || whole && len(batches) > 1
	for _, b := range batches {
		var results []op.Result
		ok := false
		if !mixed {
			results, ok = c.read(s, b.id, b.ops)
		}
		if !ok {
			left = append(left, b.index...)
			continue
		}
		for k, i := range b.index {
			out[i].Result = results[k]
		}
	}
	c.served.Add(uint64(len(ops) - len(left)))
	c.forwarded.Add(uint64(len(left)))
	slices.Sort(left)
	return left
}

// read runs reads on the local follower replica of a partition. It returns false if it cannot.
func (c *ReplicaReader) read(s *ReplicaSession, id uint32, ops []op.Op) ([]op.Result, bool) {
	r := c.r.replica(id)
	if r == nil || r.Leads() || id == fsm.Meta {
		return nil, false
	}
	now := c.r.mono()
	asOf, known := r.ClosedAsOf()
	if known && now-asOf > c.maxStaleness/refreshDivisor {
		c.r.closer.refresh(id)
	}
	return r.ReadClosed(max(s.since(id), now-c.maxStaleness), ops)
}

// Staleness returns the maximum age of the state that a replica read returns.
func (c *ReplicaReader) Staleness() time.Duration { return c.maxStaleness }

// ReplicaState describes whether a local replica can serve reads.
type ReplicaState struct {
	Leads bool
	Known bool          // Whether the replica has a closed timestamp.
	Age   time.Duration // The age of the closed timestamp.
}

// ReplicaState returns the state of the local replica of a partition. It does not block.
func (c *ReplicaReader) ReplicaState(id uint32) (s ReplicaState) {
	r := c.r.replica(id)
	if r == nil {
		return s
	}
	s.Leads = r.Leads()
	asOf, known := r.ClosedAsOf()
	s.Known = known
	if known {
		s.Age = c.r.mono() - asOf
	}
	return s
}

// Stats returns how many operations local replicas served, and how many went to leaders.
func (c *ReplicaReader) Stats() (served, forwarded uint64) {
	return c.served.Load(), c.forwarded.Load()
}
