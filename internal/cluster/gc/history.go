package gc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// HistoryKey is the meta store entry that holds historyState.
const HistoryKey = "history"

// Errors of the operations on holds. Nothing was changed.
var (
	// ErrCollected reports that a timestamp is below the safe point.
	ErrCollected = errors.New("the history was collected")
	// ErrTooManyHolds reports that the cluster or the user has reached its limit of holds.
	ErrTooManyHolds = errors.New("too many holds")
	// ErrNotHolder reports an attempt to change another user's hold.
	ErrNotHolder = errors.New("the snapshot hold belongs to another user")
)

// History manages the cluster's safe point, below which reads are refused, and the holds that keep
// it from advancing. Both are in one meta store entry that is updated by compare-and-swap. That is
// why the safe point never passes a hold:
//
//   - An update grants a hold only if it finds the safe point at or below the hold's timestamp.
//   - An update raises the safe point only if it finds no hold below the new value.
//   - Updates are totally ordered. A raise after the grant sees the hold, and a grant after the
//     raise sees the new safe point and is refused.
//   - A partition's safe point is always a value that the entry has had.
//   - A hold ends by release, or by expiry measured in TSO timestamps, never by a node's wall
//     clock.
//
// Running transactions need no holds. They live for minutes at most, and MinRetention is
// longer. A partition refuses a transaction that is older all the same.
type History struct {
	cfg      Config
	meta     *meta.Store
	router   *router.Router
	replicas func() []*partition.Replica
	// opened is when this node started.
	opened time.Time
	// lastSet is the latest override that was set through this node, or nil.
	lastSet atomic.Pointer[retentionOverride]
	// agreed is the argument of SetDefaultRetention, or 0.
	agreed atomic.Int64
	// created caches historyState.Created. It is nil until the local replica has the entry.
	created atomic.Pointer[op.Timestamp]
}

// historyState is the stored form of History.
type historyState struct {
	Safe  op.Timestamp `json:"safe"`
	Holds []Hold       `json:"holds,omitempty"`
	// Began is about when the cluster was created. The safe point stays 0 until it can pass that time,
	// because a lower one would collect nothing and only refuse reads from the beginning of history.
	Began op.Timestamp `json:"began,omitempty"`
	// Created precedes every timestamp that a client has got from this cluster. It is 0 if a release before 1.11.0 has created the cluster.
	Created op.Timestamp `json:"created,omitempty"`
	// Retention is zero until it is first set.
	Retention retentionOverride `json:"retention,omitzero"`
}

func decodeHistory(value []byte) (s historyState, err error) {
	if len(value) > 0 {
		if err = json.Unmarshal(value, &s); err != nil {
			err = fmt.Errorf("%w: cannot decode the metadata entry %q: %w", router.ErrFault, HistoryKey, err)
		}
	}
	return s, err
}

// Local returns the safe point and the number of holds in this node's meta replica, which may be
// out of date. It does not block, and returns zeros if it cannot read them.
func (h *History) Local() (safePoint op.Timestamp, holds int) {
	s := h.local()
	return s.Safe, len(s.Holds)
}

func (h *History) local() (s historyState) {
	if entry, found, err := h.meta.LocalGet(HistoryKey); err == nil && found {
		s, _ = decodeHistory(entry.Value)
	}
	return s
}

// RecordCreation stores the timestamp that Created returns. The node that creates a cluster calls it before the cluster serves.
func (h *History) RecordCreation(ctx context.Context) error {
	return h.update(ctx, func(s *historyState, now op.Timestamp) error {
		s.Created = cmp.Or(s.Created, now)
		return nil
	})
}

// Created returns a timestamp that precedes all those that clients have got from this cluster, or 0. It does not block.
func (h *History) Created() op.Timestamp {
	if created := h.created.Load(); created != nil {
		return *created
	}
	s := h.local()
	if s.Began != 0 || s.Safe != 0 {
		h.created.Store(&s.Created)
	}
	return s.Created
}

// read returns the state by a linearizable read.
func (h *History) read(ctx context.Context) (historyState, error) {
	entry, found, err := h.meta.Get(ctx, HistoryKey)
	if err != nil || !found {
		return historyState{}, err
	}
	return decodeHistory(entry.Value)
}

// update applies fn to the state with a fresh timestamp, and retries on a concurrent update.
func (h *History) update(ctx context.Context, fn func(s *historyState, now op.Timestamp) error) error {
	err := h.meta.Change(ctx, HistoryKey, func(value []byte) ([]byte, error) {
		s, err := decodeHistory(value)
		if err != nil {
			return nil, err
		}
		now, err := h.router.Now(ctx, 1)
		if err != nil {
			return nil, err
		}
		first := s.Safe == 0 && s.Began == 0
		if first { // Within a minute of the cluster's creation, so this node has usually taken part in it.
			s.Began = now.Add(-time.Since(h.opened).Milliseconds())
		}
		err = fn(&s, now)
		if err != nil && (!first || !errors.Is(err, meta.ErrNoChange)) {
			return nil, err
		}
		return json.Marshal(s)
	})
	if errors.Is(err, meta.ErrNoChange) {
		return nil
	}
	return err
}

// advance removes expired holds and raises the safe point as far as the retention and holds allow.
func (h *History) advance(ctx context.Context) error {
	return h.update(ctx, func(s *historyState, now op.Timestamp) error {
		before := len(s.Holds)
		s.Holds = slices.DeleteFunc(s.Holds, func(hold Hold) bool { return h.expired(hold, now) })
		if !s.raise(now.Add(-h.retentionOf(s.Retention).Milliseconds())) && len(s.Holds) == before {
			return meta.ErrNoChange
		}
		return nil
	})
}

// advanceSafePoint periodically raises the safe point while this node leads the meta group.
func (c *Collector) advanceSafePoint(ctx context.Context) {
	for clock.Pause(ctx, clamp(c.history.Retention()/64, 100*time.Millisecond, time.Minute)) {
		if !c.deps.Joined() || !c.leads(fsm.Meta) {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
		if err := c.history.advance(attempt); err != nil && ctx.Err() == nil {
			c.deps.Logger.Warn().Err(err).Msg("cannot advance the safe point; retrying")
		}
		cancel()
	}
}

// Begin sets the safe point to the present, so that all earlier reads are refused. It is for a
// single-node cluster that was restored from a backup, which has no earlier versions.
func (h *History) Begin(ctx context.Context) error {
	var safe op.Timestamp
	err := h.update(ctx, func(s *historyState, now op.Timestamp) error {
		safe, s.Safe = now, now
		return nil
	})
	if err != nil {
		return err
	}
	for _, r := range h.replicas() {
		if r.ID() == fsm.Meta {
			continue
		}
		if _, err := r.Write(ctx, fsm.RequestBatch{&op.SafePoint{At: safe}}); err != nil {
			return fmt.Errorf("partition %d: %w", r.ID(), err)
		}
	}
	return nil
}
