// Package partition implements one partition's replica on a node, on top of its Raft group and its
// state machine. It covers what the leader does to a write before it enters the log, and to a read
// before it reaches the store.
//
// A Replica consists of a proposer (queue, timestamps, log entries), a reader (leadership checks,
// cache, storage snapshots), a lock service (leases and wait queues), key queues for
// transactions (turnTable) and a pessimistic lock table.
// It reaches its node through Host and Observer. See docs/internals/write-path.md.
//
// These invariants hold while a replica leads. The group confirms the leadership for every read.
//
//  1. Every write has a timestamp above the max read timestamp, the highest at which the replica
//     has served a read. A new leader initialises it with a fresh timestamp.
//  2. A read at S sees every write at or below S. The reader raises the max read timestamp, then
//     waits for the entries in flight, and then confirms the leadership.
//  3. The operations of a request batch enter the log together and in order, or not at all. If one
//     gets a retryable rejection, so do all that follow it.
//  4. A write ends in exactly one of three ways: with results, with ErrUncertain, or with another
//     error of this package, in which case it is certainly not in the log.
//  5. A lease expires only through an entry that names its grant. A leader proposes that entry
//     after leaders have served for the full length of the lease since the grant was proposed, on
//     their monotonic clocks. A crash, a pause or a clock jump can lengthen a lease but never
//     shorten it.
//  6. Waiters get a lock in order of arrival (see waitTable). The wait queues only decide what to
//     propose, so losing them with the leader neither releases nor grants a lock.
package partition
