// Package mvcc stores the versions of names (keys, locks and sequences) as a current record plus a
// history. It also stores transaction intents and serves reads at a timestamp.
//
// Invariants for every name:
//
//  1. The current record has the largest timestamp of all versions. Replaced versions stay in the
//     history, newest first, until they are collected. A NOREV version leaves only its header
//     there, so a read that selects it fails with ErrCollected and never returns an older value.
//  2. No version is written at or below the timestamp of an existing one (Working returns
//     ErrOrder), so reads at a timestamp are repeatable.
//  3. A name has at most one intent. While it exists, other writers, and readers that might have to
//     see it, fail with an IntentError. A flag in the current record marks it, so a read that meets
//     no intent costs one Get.
//  4. A version whose expiry is at or below the read timestamp is absent. So is one that a Flush hides.
//
// The revision counts a name's writes, including deletions. Changing only the expiry creates a
// version with the same revision. The design follows Percolator (Peng and Dabek, 2010), but stores
// the newest version separately so that the common read is one Get.
package mvcc
