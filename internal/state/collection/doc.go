// Package collection stores hashes, lists, sets, sorted sets and streams in an mvcc.View.
//
// The key's own record is the head of the collection. It holds the root of a B+tree whose inner
// nodes count the elements below them, so that access by key and by rank both take O(log n). A
// small collection is only its root. Every other node is a page: an ordinary record in
// op.SpacePage, named by the key, the collection's generation and a page number. A long element
// has a page of its own and is not rewritten with its neighbours.
//
// Invariants:
//
//  1. Every change writes the head. A conflict check, intent or WATCH on the key therefore covers
//     all pages.
//  2. Pages are reached only by point reads that start at the head, so no read passes over deleted
//     records, and a page that no head refers to is never visible.
//  3. Deleting or replacing the head abandons the pages of its generation. Sweep deletes them later.
//  4. Removing the last element deletes the key, except that of a stream.
//  5. The stored bytes depend only on the operations, so they are the same on every replica.
//  6. A page may still hold elements that were removed from an end of the tree. Its parent says how
//     many (trim.go).
//
// Cluster version 1 stores a hash or list as one flat value (flat.go). Such a value is read as it
// is and converted by its first change at version 2.
//
// UseHash, UseList, UseSet and UseSortedSet open a collection, call a function and save its
// changes. Byte slices that a collection returns are valid until the operation ends and must not be
// modified. A collection must not be changed while one of its iterators runs. Ranks count from 0,
// ranges are half-open, and both must lie within the collection.
package collection
