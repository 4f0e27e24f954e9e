// Package guard lets a write depend on a lock or a lease of another partition without a commit across partitions.
//
// # Problem
//
// The preconditions LEASE, HOLDER, IFHELD and LOCKASSERT must be true at the timestamp of their write. Only the log of the
// lock or lease knows that, and a commit across both logs needs an intent, a record and their clean-up.
//
// But with several partitions, each log entry asks the oracle for its timestamps before it is proposed. The oracle can
// therefore see every change of a lock or lease, in timestamp order, before that change takes effect.
//
// # Invariants
//
//  1. No guard passes at a timestamp above a change that has made its precondition false.
//  2. A name with a lease's ID has an attachment, which was committed first.
//  3. A collision, or the loss of memory, only refuses guards.
//
// # Steps
//
//  1. Announce. An entry's request for timestamps has a Notice, which lists the cells of the holds, locks and leases
//     that the entry may change (announce.go). The oracle keeps the latest such timestamp of each cell in its Table.
//  2. Learn. The state machine adds its timestamp to the result of a grant, an extension or a true precondition. The
//     node that receives the result keeps it in its Facts. If a node lacks a fact, it runs the precondition alone. That
//     also commits the attachment of LEASE.
//  3. Guard. The node sends the write as one op.Multi, with an op.Guard in the place of the precondition. The Notice of
//     the write's entry asks for the guard's cells. The leader proposes the write only if the Answers show no
//     announcement after the fact, and otherwise rejects it with op.GuardRefused.
//  4. Fall back. After a refusal, the node learns the fact again. After a second one, it commits across the partitions
//     (txn/coord/guarded.go).
//
// # Why no change is missed
//
// A fact comes from the log, which is in timestamp order, and in which an intent blocks every operation on its name. A
// change that the fact does not reflect therefore has its entry, or its prewrite, later in that log, and was announced
// above the fact. It takes effect no earlier than that entry's request to the oracle, so any higher timestamp comes with
// the announcement. The resolution of an intent needs no announcement of its own.
//
// A read would not do. It can lie between a prewrite and the commit timestamp, and then finds the precondition true
// although its end has been announced already.
//
// Whatever gets timestamps without a Notice raises the floor of the Table, which refuses all earlier facts: a previous
// oracle, and the fast path of a single partition.
//
// A guarded write can still be in flight when a later release completes. Reads of its keys wait for it
// (partition/writeset.go), so neither the next holder nor the release of a lease misses it.
//
// tests/model/guarded.pml verifies the protocol.
package guard
