// Package backup writes what a cluster has to a file, as it was at one timestamp, and fills a new cluster from such files.
//
// A backup is a snapshot read of everything, page by page, at one timestamp, which a hold keeps from being collected meanwhile. So
// it is one moment of all partitions: of a transaction it has all or nothing. What it costs the cluster is reading. It has
// keys, locks, sequences with the answers they remember, and users; no history.
//
// One that goes on from an earlier backup has only what was written since, deletions among it. It is refused when the history does not reach
// back so far, as a deletion might be missing.
//
// # Restoring
//
// A new cluster of one node is filled, to which others are joined later. What was in the backup is written there anew: values, types,
// expiries and revisions are those of the backup, timestamps are new, and who follows changes is to read everything anew. The clock first goes
// on above all that the old cluster can have given out, so that tokens and timestamps still only rise. Locks come last: their holders are
// there still, with leases that begin when the new cluster first serves.
package backup
