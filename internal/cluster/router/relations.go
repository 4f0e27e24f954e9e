package router

import (
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// The router's constants depend on those of the layers below. Each difference fails to compile if it is
// negative.
const (
	// A lock waiter is back at a new leader before that passes it.
	_ = uint64(locktable.FailoverGrantDelay - BackoffMax - 1)
	// A rejected write is retried while its key is open.
	_ = uint64(keyqueue.OpenMax - BackoffMax - 1)

	// The largest write is one operation, a batch is no larger, and a log entry can apply either.
	_ = uint64(EntryBytesMax - op.WriteBytesMax)
	_ = uint64(EntryBytesMax - BatchBytesMax)
	_ = uint64(fsm.EntryWriteBytesMax - EntryBytesMax)

	// A response to reads is no larger than the results of an entry, which fit into a frame.
	_ = uint64(fsm.ResultBytesMax - responseBytesMax)

	// A request ID has one byte for its slot, and a partition remembers the IDs of all nodes across a restart.
	_ = byte(2*slotsMax - 1)
	_ = uint64(fsm.IncarnationsMax - 2*placement.MaxNodes)
)
