package raftgroup

import "time"

// Timing holds the timeouts and sizes for all groups of a host. Zero fields get defaults.
type Timing struct {
	// HeartbeatTimeout: a follower campaigns after one to two of these without contact from the
	// leader. The default is 1 s.
	HeartbeatTimeout time.Duration
	// ElectionTimeout: an election is repeated after one to two of these. The default is 1 s.
	ElectionTimeout time.Duration
	// LeaseTimeout is how long a leader may lack a quorum before it steps down. Reads never rely on
	// it. The default is three quarters of HeartbeatTimeout.
	LeaseTimeout time.Duration
	// CommitTimeout: an idle leader sends its commit index after one to two of these. That is more
	// than half the cost of an idle group. The default is 500 ms.
	CommitTimeout time.Duration
	// ConfirmTimeout limits one ReadIndex batch to a peer. The default is 1 s.
	ConfirmTimeout time.Duration
	// MaxAppendEntries limits the entries per message and per batch, and is at most 1024. The
	// default is only 128, because hashicorp/raft allocates room for this many on every message and
	// commit, and one entry already batches many writes.
	MaxAppendEntries int
	// TrailingLogs is the number of entries that compaction keeps for lagging followers. The
	// default is 8192.
	TrailingLogs uint64
}

func (t Timing) withDefaults() Timing {
	setDefault(&t.HeartbeatTimeout, time.Second)
	setDefault(&t.ElectionTimeout, max(time.Second, t.HeartbeatTimeout))
	setDefault(&t.LeaseTimeout, t.HeartbeatTimeout*3/4)
	setDefault(&t.CommitTimeout, 500*time.Millisecond)
	setDefault(&t.ConfirmTimeout, time.Second)
	setDefault(&t.MaxAppendEntries, 128)
	setDefault(&t.TrailingLogs, 8192)
	return t
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
