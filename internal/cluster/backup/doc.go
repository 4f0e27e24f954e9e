// Package backup writes snapshots of a cluster to files, clients and targets, and restores a new
// cluster from them. Package archive has the file format, and package target the storage.
//
// A backup is a paged snapshot read at one timestamp, which a history hold protects from garbage
// collection. It therefore contains all of a transaction or none of it, and costs the cluster only
// reads. It holds all of op.DataSpaces, the users and the settings.
//
// A full backup has no history. An incremental backup holds every version since an earlier backup,
// including deletions, so a restore can stop at any timestamp in between. It is refused if the
// history no longer reaches that far.
//
// # Restoring
//
// A restore fills a new single-node cluster, which other nodes join later. Values, types, expiry
// times and revisions are preserved. Timestamps are new, so change feed readers must start over.
// The TSO first advances above everything that the old cluster can have allocated, so timestamps
// and fencing tokens keep increasing. Locks are written last. They keep their holders, whose leases
// start when the new cluster first serves. A restore can also start at the wall clock instead, to undo a
// clock that was ahead; see rewinder.
package backup
