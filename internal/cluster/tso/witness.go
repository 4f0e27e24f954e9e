package tso

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/codec"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A new leader must start above every timestamp that was returned. The bound in the log guarantees
// that, but it lies seconds ahead: starting there expires keys early, and waiting for it delays the
// failover. Every node is therefore a witness, which remembers the highest timestamp that it has seen.
//
// Invariant: before a timestamp is returned, a majority of the meta voters has witnessed it, or a higher
// one, and has then confirmed the leader's term. A new leader asks a majority that knows its own term.
// One voter is in both majorities, and it witnessed the timestamp before it learned the new term.
//
//   - The leader's ReadIndex carries the timestamp to the voters (raftgroup.Piggyback).
//   - A caller that confirms the term itself witnesses the response first (fetchOnce).
//   - A caller that asks the voters does not know the timestamp yet. The leader serves it only from a
//     range that a majority has witnessed in advance (reserveAhead).
//   - Timestamps of the fast path have no witness. The new leader learns them from the leader of the only
//     partition, so only those of committed entries are never allocated again (see fsm.EntryID).
//     A split allocates an ordinary timestamp before the cluster state records it.
//   - Only consecutive configurations have intersecting majorities, so the leader allocates a timestamp
//     before each change of the meta group's voters.
//   - A crash erases the record. A witness counts only once it is complete: it has received a timestamp
//     that was allocated after its process started, or it has loaded the record of a clean stop.

// record is what a witness knows.
type record struct {
	// seen is the highest timestamp that the leader's clock is known to have reached.
	seen op.Timestamp
	// age is the time since seen was witnessed, or unknownAge.
	age time.Duration
	// reserved is the end of the highest range that was witnessed in advance.
	reserved op.Timestamp
	complete bool
}

// unknownAge is the age of a timestamp that this process has not received from a running oracle.
const unknownAge time.Duration = -1

// witness holds the record of this node.
type witness struct {
	clock clock.Clock

	mu     sync.Mutex
	record record        // Its age is the one at seenAt.
	seenAt time.Duration // On the monotonic clock.
}

func newWitness(c clock.Clock) *witness { return &witness{clock: c, record: record{age: unknownAge}} }

// observe witnesses a timestamp and the end of a reserved range. Either may be 0.
func (w *witness) observe(seen, reserved op.Timestamp) {
	w.merge(record{seen: seen, reserved: reserved})
}

// merge adds the knowledge of r.
func (w *witness) merge(r record) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.seen > w.record.seen {
		w.record.seen, w.record.age = r.seen, r.age
		w.seenAt = w.clock.Mono()
	}
	w.record.reserved = max(w.record.reserved, r.reserved)
	w.record.complete = w.record.complete || r.complete
}

func (w *witness) get() record {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.record
	if r.age != unknownAge {
		r.age += w.clock.Mono() - w.seenAt
	}
	return r
}

// record returns this node's record, which includes all that its own oracle has allocated.
func (s *Service) record() record {
	s.witness.observe(s.oracle.approximate(), 0)
	return s.witness.get()
}

// LoadWatermarks returns the watermarks that the meta group's ReadIndex sends to the voters.
func (s *Service) LoadWatermarks() [2]uint64 {
	r := s.record()
	return [2]uint64{uint64(r.seen), uint64(r.reserved)}
}

// StoreWatermarks witnesses the watermarks of the meta group's leader.
func (s *Service) StoreWatermarks(watermarks [2]uint64) {
	s.witness.observe(op.Timestamp(watermarks[0]), op.Timestamp(watermarks[1]))
}

var (
	// queryWitnessMethod returns a node's record to a new leader.
	// Late copy: it only reads.
	queryWitnessMethod = rpc.NewMethod[witnessQuery, record](rpc.QueryWitness)
	// syncWitnessMethod allocates a timestamp on the leader and returns the leader's record.
	// Late copy: it allocates a timestamp that no node uses. Only the process that has sent it gets the record.
	syncWitnessMethod = rpc.NewMethod[rpc.Empty, record](rpc.SyncWitness)
)

// witnessQuery asks a meta voter for its record, or the leader of the only partition for the
// timestamps of the fast path. The response is complete only if the node can vouch for them.
type witnessQuery struct {
	group uint32
	term  uint64 // The caller's term of the meta group.
}

func (s *Service) handleQueryWitness(_ context.Context, q witnessQuery) (record, error) {
	replica := s.local.replica(q.group)
	if replica == nil {
		return record{age: unknownAge}, nil
	}
	status := replica.Group().Status() // It must be read before the record.
	r := s.record()
	if q.group == fsm.Meta {
		r.complete = r.complete && status.Term >= q.term
		return r, nil
	}
	// A ready leader has applied the entries of earlier terms, and the timestamps of its own entries
	// came from this node's oracle if they used the fast path.
	if last := replica.lastTimestamp(); last > r.seen {
		r.seen, r.age = last, unknownAge
	}
	r.complete = status.Ready
	return r, nil
}

func (s *Service) handleSyncWitness(ctx context.Context, _ rpc.Empty) (record, error) {
	if _, err := s.oracle.Next(ctx, 1); err != nil {
		return record{}, rpc.Refuse(err)
	}
	r := s.record()
	r.complete = true
	return r, nil
}

// syncRetry is the delay before an incomplete witness asks the leader again.
const syncRetry = 100 * time.Millisecond

// completeWitness makes this node's witness complete, and returns when it is or when ctx ends.
func (s *Service) completeWitness(ctx context.Context) {
	for !s.witness.get().complete {
		r, err := s.syncWitness(ctx)
		if err == nil {
			s.witness.merge(r)
		} else if !clock.Pause(ctx, syncRetry) {
			return
		}
	}
}

func (s *Service) syncWitness(ctx context.Context) (record, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeoutMax)
	defer cancel()
	if s.oracle.leads() {
		return s.handleSyncWitness(ctx, rpc.Empty{})
	}
	leader := s.deps.Routes.RemoteLeader(fsm.Meta)
	if leader == "" {
		return record{}, errNotLeader
	}
	return syncWitnessMethod.Call(ctx, s.deps.Endpoint, leader, rpc.Empty{})
}

// recordKey is the key of the record in Deps.Stable. It has a value only between a clean stop and the
// next start.
var recordKey = []byte("TimestampWitness")

// Load loads the record of a clean stop. It must be called before the node serves RPCs. It erases the
// stored record, which would be outdated after a crash.
func (s *Service) Load() error {
	stored, _ := s.deps.Stable.Get(recordKey) // A missing key is an error, and the witness works without it.
	if len(stored) == 0 {
		return nil
	}
	if err := s.deps.Stable.Set(recordKey, nil); err != nil {
		return fmt.Errorf("cannot erase the last timestamp of the previous run from the log: %w", err)
	}
	if r, err := codec.Decode[record](stored); err == nil {
		s.witness.merge(r)
	}
	return nil
}

// save stores the record for the next start. The node must have stopped serving RPCs.
func (s *Service) save() {
	r := s.record()
	if !r.complete {
		return
	}
	r.age = unknownAge
	if err := s.deps.Stable.Set(recordKey, codec.Append(nil, &r)); err != nil {
		s.deps.Logger.Debug().Err(err).Msg("cannot store the last timestamp; the next start may wait for the timestamp bound")
	}
}
