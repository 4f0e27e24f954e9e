package gc

import (
	"cmp"
	"context"
	"time"

	"kahuna/internal/op"
)

// MinRetention is the least history that is kept. It exceeds the lifetime of any transaction, so
// that no open snapshot is collected.
const MinRetention = 10 * time.Minute

const _ = uint64(MinRetention - txnLifetimeMax)

// MaxRetention is the longest retention that can be set.
const MaxRetention = 3650 * 24 * time.Hour

// retentionOverride is a retention that was set at run time for the whole cluster.
type retentionOverride struct {
	// Milli is the retention. Zero means that Config.Retention applies again.
	Milli int64        `json:"ms"`
	SetAt op.Timestamp `json:"set_at"`
}

// StoredRetention returns the retention of SetRetention in a value of HistoryKey, or 0.
func StoredRetention(value []byte) (time.Duration, error) {
	s, err := decodeHistory(value)
	return time.Duration(s.Retention.Milli) * time.Millisecond, err
}

// retentionOf returns the retention that applies with an override, which may be zero.
func (h *History) retentionOf(o retentionOverride) time.Duration {
	if o.Milli == 0 {
		return cmp.Or(time.Duration(h.agreed.Load()), h.cfg.Retention)
	}
	return time.Duration(o.Milli) * time.Millisecond
}

// Retention returns the retention as this node knows it. It does not block.
func (h *History) Retention() time.Duration { return h.retentionOf(h.override()) }

// RetentionOverride returns the retention that SetRetention has stored, or 0. It does not block.
func (h *History) RetentionOverride() time.Duration {
	return time.Duration(h.override().Milli) * time.Millisecond
}

// SetDefaultRetention replaces Config.Retention with the value of the cluster, so that the safe point
// does not depend on which node leads the meta group.
func (h *History) SetDefaultRetention(d time.Duration) { h.agreed.Store(int64(d)) }

func (h *History) override() retentionOverride {
	o := h.local().Retention
	if own := h.lastSet.Load(); own != nil && own.SetAt > o.SetAt {
		o = *own // The local meta replica has not applied it yet.
	}
	return o
}

// SetRetention durably sets the retention of the whole cluster, and raises the safe point
// accordingly. Zero restores the configured retention.
func (h *History) SetRetention(ctx context.Context, d time.Duration) error {
	var set retentionOverride
	err := h.update(ctx, func(s *historyState, now op.Timestamp) error {
		set = retentionOverride{Milli: d.Milliseconds(), SetAt: now}
		s.Retention = set
		s.raise(now.Add(-h.retentionOf(set).Milliseconds()))
		return nil
	})
	if err == nil {
		h.lastSet.Store(&set)
	}
	return err
}

// raise moves the safe point up to a timestamp, but not past any hold, and not to a time before the
// cluster began. It reports whether the safe point moved.
func (s *historyState) raise(to op.Timestamp) bool {
	for _, hold := range s.Holds {
		to = min(to, hold.At)
	}
	if s.Safe == 0 && to < s.Began {
		return false
	}
	moved := to > s.Safe
	s.Safe = max(s.Safe, to)
	return moved
}
