package raftgroup

import (
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// Peer is a member of a group. A non-voter only receives the log.
type Peer struct {
	ID, Addr string
	Voter    bool
}

// Entry is a committed command.
type Entry struct {
	Index, Term uint64
	// Data must not be modified or retained.
	Data []byte
	// Members is the group's configuration at this index. Entries share the slice, so it must not
	// be modified.
	Members []Peer
}

// StateMachine is the replicated state of one group. Apply and Restore are called by one goroutine
// at a time, the other methods by any goroutine. No method may block on a call to the group.
type StateMachine interface {
	// Apply applies entries in log order, all above Applied(), and returns one result per entry. An
	// error or a panic is fatal and stops the group permanently.
	Apply(entries []Entry) ([]any, error)
	// Applied returns the index of the last applied entry.
	Applied() uint64
	// Durable makes everything applied so far survive a power failure and returns the durable
	// index. An error is fatal.
	Durable() (uint64, error)
	// Snapshot streams the state as of one index, which is at least Applied() at the time of the
	// call.
	Snapshot(w io.Writer) (index uint64, err error)
	// Restore replaces the state with a stream from Snapshot, which covers at least index. It is
	// called again if a crash interrupted it. An error is fatal.
	Restore(r io.Reader, index uint64) error
}

// LogStore stores a group's log, term and vote. Every write must be durable when it returns. If the
// store also implements appender, the leader syncs concurrently with its followers.
type LogStore interface {
	raft.LogStore
	raft.StableStore
	// SetAll is Set and SetUint64 for several keys. After a crash, either all of them have changed or none.
	SetAll(values map[string][]byte, numbers map[string]uint64) error
}

// GroupConfig configures one replica of a group.
type GroupConfig struct {
	ID      uint32
	Machine StateMachine
	// Bootstrap is the initial configuration of a new group, and must be the same on all members.
	// It is ignored if the replica has any state, so opening is idempotent. If it is empty, the
	// replica waits for a leader to contact it.
	Bootstrap []Peer
	// InitialIndex, together with Bootstrap, starts a group whose state machine already has state.
	// The log then begins after a synthetic snapshot at this index in term 1. It must not be below
	// the applied index. 0 means an empty start.
	InitialIndex uint64
	// Dir holds the snapshot metadata, the spool and the record of a divergence. It is created if it
	// is missing.
	Dir string
	// Initialized reports whether the state machine has state that the log can be applied to. Until
	// it does, the replica accepts no entries, abstains from elections and waits for a snapshot. It
	// is called for each message and must not block. Nil means always true.
	Initialized func() bool
	// Ingest receives a snapshot while it arrives, if the replica never had an entry or a snapshot.
	// It writes to spool what Admit and Restore should read instead, and may durably store the rest
	// itself. In that case Initialized must stay false until Restore. An error rejects the
	// snapshot. If Ingest is nil, the whole stream goes to the spool.
	Ingest func(stream io.Reader, spool io.Writer) error
	// OnSnapshotSent is called with the id of a member that has installed a snapshot from this
	// replica. It must not block and may be nil.
	OnSnapshotSent func(to string)
	// Admit inspects the start of a received snapshot before any state is replaced. An error
	// rejects the snapshot, and the leader sends it again later. Otherwise Restore follows. Nil
	// admits every snapshot.
	Admit func(stream io.Reader) error
	// OnLeader is called when this replica leads in a term and has applied everything committed in
	// earlier terms. OnFollower is called when that leadership has ended. One goroutine calls both,
	// in order. OnLeader may take long; if the leadership ends meanwhile, OnFollower follows at
	// once. Close waits for both. Both may be nil.
	OnLeader   func(term uint64)
	OnFollower func()
	// OnAppend is called for each command entry before it is written to the local log. It must not
	// block or modify data, and may be nil.
	OnAppend func(index uint64, data []byte)
	// OnStored is called for each command entry when its write to the local log has succeeded or
	// failed. It runs on the writing goroutine. For a local proposal, data is the slice passed to
	// Propose. It must not block and may be nil.
	OnStored func(data []byte)
}

// Status describes a replica for display and for decisions that are verified later. It is no proof
// of leadership.
type Status struct {
	// Leader is set if this replica believes that it leads.
	Leader bool
	// Ready is set if the leader has applied all entries of earlier terms.
	Ready bool
	// FirstCommit is how long a ready leader has taken to commit and apply the first entries of its term.
	FirstCommit time.Duration
	LeaderID    string
	LeaderAddr  string
	Term        uint64
	Commit      uint64
	Applied     uint64
	// First and Last are the bounds of the log, or 0 if it is empty.
	First, Last uint64
	// Storing is the last index of entries that enter the log only after their sync, as a membership change does, or 0.
	Storing uint64
	// Replicated is the index up to which a leader knows that all members have the log.
	Replicated uint64
	// Lagging is set on a leader if the log still has what a member needs, but may not once it is compacted.
	Lagging bool
	// CatchingUp is set if such a member has recently stored entries or a snapshot.
	CatchingUp bool
	// SendingSnapshot is set while a leader sends a snapshot.
	SendingSnapshot bool
	// Stored has, by ID, the index up to which each other member has stored a leader's log. It omits a member that needs
	// a snapshot, or has acknowledged nothing in this term.
	Stored map[string]uint64
	// SendingBytes is the largest size of the requests in flight from a leader's node to one member, in all groups.
	SendingBytes int
	// SnapshotIndex is the index of the last snapshot, or 0 if there is none.
	SnapshotIndex uint64
	Peers         []Peer
}
