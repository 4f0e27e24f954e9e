package raftgroup

import (
	"cmp"
	"time"
)

// DefaultHeartbeatTimeout is the default of Timing.HeartbeatTimeout.
const DefaultHeartbeatTimeout = time.Second

// Timing holds the timeouts and sizes for all groups of a host. Zero fields get defaults.
type Timing struct {
	// HeartbeatTimeout is how long a follower waits for its leader before it campaigns.
	HeartbeatTimeout time.Duration
	// ElectionTimeout: an election is repeated after one to two of these, unless votes are
	// outstanding (workaround_candidate.go). The default is 1 s.
	ElectionTimeout time.Duration
	// LeaseTimeout is how long a leader may lack a quorum before it steps down. Reads never rely on
	// it. The default and the maximum is HeartbeatTimeout.
	LeaseTimeout time.Duration
	// CommitTimeout: an idle leader sends its commit index after one to two of these. That is more
	// than half the cost of an idle group. The default is 500 ms.
	CommitTimeout time.Duration
	// ConfirmTimeout limits one ReadIndex batch to a peer. The default is 1 s, or
	// HeartbeatTimeout if that is longer.
	ConfirmTimeout time.Duration
	// MaxAppendEntries limits the entries per message and per batch, and is at most 1024. The
	// default is only 128, because hashicorp/raft allocates room for this many on every message and
	// commit, and one entry already batches many writes.
	MaxAppendEntries int
	// TrailingLogs is the number of entries that compaction keeps for lagging followers. The
	// default is 8192.
	TrailingLogs uint64
}

// WithDefaults returns t with the defaults in its zero fields.
func (t Timing) WithDefaults() Timing {
	t.HeartbeatTimeout = cmp.Or(t.HeartbeatTimeout, DefaultHeartbeatTimeout)
	t.ElectionTimeout = cmp.Or(t.ElectionTimeout, max(time.Second, t.HeartbeatTimeout))
	t.LeaseTimeout = cmp.Or(t.LeaseTimeout, t.HeartbeatTimeout)
	t.CommitTimeout = cmp.Or(t.CommitTimeout, 500*time.Millisecond)
	t.ConfirmTimeout = cmp.Or(t.ConfirmTimeout, max(time.Second, t.HeartbeatTimeout))
	t.MaxAppendEntries = cmp.Or(t.MaxAppendEntries, 128)
	t.TrailingLogs = cmp.Or(t.TrailingLogs, 8192)
	return t
}
