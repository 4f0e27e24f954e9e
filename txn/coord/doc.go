// Package coord coordinates transactions. All of them are strictly serializable.
//
// There are two kinds of transaction (Job): operations that are known in advance, and a function that
// reads before it writes. There are two protocols: one log entry within a partition, and intents across
// partitions. execution.choose in path.go selects among the combinations:
//
//	                  one entry    intents
//	known operations  op.Multi     commit.Known
//	function          leader.go    tx.go, commit.Buffered
//
// Package commit commits, aborts and recovers every attempt with intents.
//
// A function with intents runs on a snapshot at the timestamp S plus a working set. Its prewrites fail
// on a version newer than S and on another transaction's intent. What it has only read is protected by
// read intents, or validated at the commit timestamp C, which also prevents later writes at or below C.
// So the reads hold at C, the writes appear at C, and C lies between the request and the reply.
//
// Several transactions can share a commit as its steps (steps.go): those of a pipeline (pipeline.go), and those
// that contend for keys across partitions (sharing.go). Other contenders wait for latches (latches.go).
//
// An interactive transaction (Tx) is a function that its client drives. A pessimistic one also takes
// advisory locks on what it touches, and may advance its snapshot. S is then the timestamp of the last
// advance, at which all its reads were validated.
package coord
