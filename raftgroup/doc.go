// Package raftgroup runs the Raft groups of one node. It hides hashicorp/raft from the rest of the
// server and does not interpret entries. docs/internals/raft.md describes the design and lists the
// workarounds for that library.
//
// A Host holds what the groups share: the network, coalesced heartbeats and ReadIndex batches. A
// Group is one replica. The package keeps three kinds of results apart: the state machine's result,
// an error that states whether a proposal may have been appended (ErrNotProposed, ErrUncertain),
// and a fatal error (ErrFailed), which stops the group permanently.
//
// # Reads
//
// ReadIndex follows section 6.4 of Diego Ongaro's thesis: record the commit index, have a quorum of
// voters confirm that they know no newer term, and wait until the state machine has reached that
// index. It uses no lease. It does not use VerifyLeader either, which counts responses to
// heartbeats sent before the read began.
//
// The commit index may belong to a no-op, a barrier or a configuration, which the state machine
// never sees. The package therefore tracks the applied index itself (progress). Commands and
// configurations count when they are applied, and a barrier counts when its future returns. A no-op
// always precedes the barrier of its term, so a ready leader has reached its commit index once the
// last command or configuration is applied.
//
// # Snapshots
//
// The state machine keeps its own durable state, so a local snapshot is only a small metadata file:
// the index up to which the state is durable, and the configuration. A snapshot for a lagging
// replica is read from the state machine while it is sent. It may be ahead of its metadata, so the
// receiver skips entries that it already has. The receiver keeps the stream in a file, the spool,
// until the state is replaced, and repeats the installation after a crash. A new replica has no
// state to lose, so its state machine may ingest the stream while it arrives.
package raftgroup
