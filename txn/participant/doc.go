// Package participant implements the partitions' side of transactions: how a partition applies prewrites,
// validates reads, resolves intents, and keeps the transaction record at the primary key.
//
// The record alone determines the outcome. It is absent, pending, committed at a timestamp, or
// aborted.
//
//  1. Only CommitRecord changes pending to committed, and only before the deadline. Only Push
//     changes pending or absent to aborted. Both are entries in the primary partition's log, so
//     exactly one of them wins. A transaction whose operations are known in advance creates its
//     record in the entry that commits it: only Commit changes absent to committed, and only before
//     the deadline. Extend moves the deadline of a pending record.
//  2. A prewrite at the primary, or a Commit, is rejected if any record exists: an operation that
//     met an intent before the record was written has aborted the transaction.
//  3. Intents become versions only if the record is committed, and are removed only if it is
//     aborted.
//  4. A parallel commit (parallel.go) has a staging record instead of a pending one, and a record
//     for each other part. A part is rejected after the deadline. Only Decide and the coordinator's
//     Push end the staging. As an exception to rule 3, the coordinator may resolve intents once the
//     parts have determined the outcome, because their records stay until all are resolved.
//
// The design follows Percolator (Peng and Dabek, 2010), with deadlines in oracle timestamps instead
// of lock timeouts, and the parallel commits of CockroachDB (Taft et al., 2020).
package participant
