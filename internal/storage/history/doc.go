// Package history keeps old versions in sorted files, outside Badger's compactions. The files are
// Badger tables. Each is written once and deleted whole. Package storage merges them into its key
// space, and stores their catalog in Badger.
//
// A row is an old version together with the timestamp at which it was replaced. Rows are never
// deleted one by one. Floors hide them instead: by that timestamp, or by range. A hidden row is
// invisible to every reader, so it does not matter when a node deletes the file.
//
// Each flush of the store's write buffer adds a run of one file. A Compactor merges adjacent runs,
// so that there are few of them and each still covers a short time. Similar rows of one name are compressed together (pack.go).
//
// The same catalog lists the value files, which hold large values, whether current or old. An Appender adds to such a file, and
// Badger keeps a Pointer to each value. Package storage decides when a value file is no longer needed.
//
// Invariants:
//
//  1. A file is durable, up to its listed length, before the catalog lists it.
//  2. The catalog lists the file of a flush in the Badger transaction of that flush. Every other
//     change of the catalog or the floors is one commit of the store. A crash therefore leaves the
//     rows and floors of the same prefix of the commits as the rest of the store.
//  3. A file is removed only after a checkpoint of the catalog without it. Its mapping stays until
//     the last Set that contains it is released.
//  4. A compaction omits only hidden rows, and a hidden row never becomes visible again.
//  5. The rows of one name have disjoint lifetimes: a version is replaced at or before the timestamp
//     of the next one. An Iterator and Lookup rely on this to leave most runs unread.
package history
