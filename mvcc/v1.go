package mvcc

import "kahuna/internal/op"

// keepsFirstTombstone reports whether the deletion of a name without any version writes a
// tombstone. That happens when one transaction creates and deletes the name. Version 1 writes
// nothing, and so gives revision 1 to the key's next value too. Only keys show their revisions to
// the transaction.
func keepsFirstTombstone(v op.ClusterVersion, n op.Name) bool {
	return v >= op.V2 && n.Space == op.SpaceKey
}
