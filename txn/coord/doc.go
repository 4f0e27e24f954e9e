// Package coord coordinates transactions. It runs their operations on a snapshot plus a working
// set, and commits the working set across partitions with two-phase commit:
//
//  1. Allocate the snapshot timestamp S. Reads see the state at S and the transaction's own writes.
//  2. Prewrite intents in all partitions, in parallel. This fails on a version newer than S or on
//     another transaction's intent.
//  3. Allocate the commit timestamp C, after all intents are written.
//  4. Validate that names that were read but not written are unchanged at C. The validation also
//     prevents later writes at or below C.
//  5. Change the record at the primary key from pending to committed at C. This is the commit
//     point, after which the client gets its reply.
//  6. Resolve the intents and delete the record in the background.
//
// The result is strictly serializable: the reads hold at C, the writes appear at C, and C lies
// between the request and the reply. The commit point is one entry of one log. Before it no reader
// sees the writes. After it every reader at or above C does, because an intent directs the reader
// to the record. If a coordinator dies, an operation that meets one of its intents after the
// deadline aborts the transaction with an entry in the same log, so exactly one of commit and abort
// wins.
//
// A transaction on keys of one partition runs at that partition's leader instead, and commits with
// one log entry: see leader.go. Transactions that conflict across partitions wait for latches:
// see latches.go.
//
// Transactions whose operations are known in advance (EXEC) need neither a snapshot nor validation:
// see direct.go. They commit with one round of log entries, and so does a transaction that has written
// all that it has read: see parallel.go.
//
// The transactions of one pipeline share a commit: see steps.go.
//
// Interactive transactions (Tx) use the protocol above, one step at a time. A pessimistic one also
// takes advisory locks on what it touches, and may advance its snapshot. S is then the timestamp of
// the last advance, at which all its reads were validated.
//
// The outcome can be uncertain only after step 5, or the parts of a parallel commit, were sent. Every
// earlier error means that nothing was changed.
package coord
