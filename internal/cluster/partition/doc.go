// Package partition implements one partition's replica on a node, on top of its Raft group and its
// state machine. It covers what the leader does to a write before it enters the log, and to a read
// before it reaches the store.
//
// A Replica consists of a proposer (timestamps, log entries), a reader (leadership checks, cache,
// storage snapshots) and the tables of the subpackages: proposal queues the writes, locktable has
// the leases and lock waiters, and keyqueue orders the transactions that contend for a key.
// It reaches its node through Host and Observer. See docs/internals/write-path.md.
//
// These invariants hold while a replica leads. The group confirms the leadership for every read.
//
//  1. Every write has a timestamp above the max read timestamp, the highest at which the replica
//     has served a read. A new leader initialises it with a fresh timestamp.
//  2. A read at S sees every write at or below S. The reader raises the max read timestamp, then
//     waits for the entries in flight that may be at or below S, and then confirms the leadership.
//     A read of the current state sees every write whose timestamp was allocated before it arrived,
//     unless the partition covers all keys.
//  3. The operations of a request batch enter the log together and in order, or not at all. If one
//     gets a retryable rejection, so do all that follow it.
//  4. A write ends in exactly one of three ways: with results, with ErrUncertain, or with another
//     error of this package, in which case it is certainly not in the log.
package partition
