// Package backup writes a snapshot of a cluster to a file, and restores a new cluster from such
// files.
//
// A backup is a paged snapshot read at one timestamp, which a history hold protects from garbage
// collection. It therefore contains all of a transaction or none of it, and costs the cluster only
// reads. It holds keys, locks, sequences with their idempotency records, and users, but no history.
//
// An incremental backup holds only the writes and deletions since an earlier backup. It is refused
// if the history no longer reaches that far, because deletions could be missing.
//
// # Restoring
//
// A restore fills a new single-node cluster, which other nodes join later. Values, types, expiry
// times and revisions are preserved. Timestamps are new, so change feed readers must start over.
// The TSO first advances above everything that the old cluster can have allocated, so timestamps
// and fencing tokens keep increasing. Locks are written last. They keep their holders, whose leases
// start when the new cluster first serves.
package backup
