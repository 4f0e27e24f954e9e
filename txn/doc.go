// Package txn contains no code. Its subpackages implement transactions, which are strictly serializable.
//
// The node that receives a transaction is its coordinator. A transaction within one partition is one log
// entry there. A transaction across partitions first leaves an intent on each name that it writes. A
// record at one of its keys, the primary key, then decides whether all intents become versions or none.
// An operation that meets an intent asks that record, so a transaction ends even if its coordinator fails.
//
// The subpackages are, from the client to the log:
//
//   - coord runs a transaction on its coordinator, chooses its commit path, and retries it after a conflict.
//   - contention finds the keys for which transactions contend, so that coord lets them share a commit.
//   - commit drives one attempt to commit with intents, and aborts or recovers an attempt that has failed.
//   - staging decides a parallel commit in place of its coordinator.
//   - participant holds the rules by which a partition applies intents and records. It is part of the state
//     machine, so it is deterministic and imports none of the others.
//
// docs/internals/transactions.md compares the commit paths, and tests/model has models of the protocols.
package txn
