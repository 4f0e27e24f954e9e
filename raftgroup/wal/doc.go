// Package wal implements the segmented write-ahead log that all Raft groups of a node share.
// Concurrent writes share one write and one sync (group commit). Each Group is a hashicorp/raft
// LogStore and StableStore.
//
// # Files
//
//	mark                  the watermark: last durable batch, oldest segment, clean-shutdown flag
//	0000000000000001.wal  segments, numbered consecutively; zero-filled and synced before use
//	*.tmp                 a file being created; Open removes it
//
// A segment is a header followed by frames. A frame holds one batch: a header (sequence, previous
// sequence, body length, checksum) and records that each have their own checksum. Integers are
// little endian. A batch takes one pwrite and one sync, and batch n+1 is written only after batch n
// is synced.
//
// # Torn writes and corruption
//
// After a crash only the last batch can be incomplete, and only zeros follow it. A bad frame is
// therefore corruption if a valid header with a later sequence follows it, if non-zero bytes follow
// its end, or if all of its sectors were written, because then it may have been acknowledged. Open
// returns *CorruptError and changes nothing.
//
// Any other bad frame is a torn write that was never acknowledged, and Open overwrites it with
// zeros. If the watermark says that it was durable, Open returns *LostTailError and changes
// nothing.
//
// Frame checksums are seeded with a random salt per segment, so a stored value cannot look like a
// frame. The log assumes that a 512-byte sector is written atomically, both for the watermark and
// for a sector that two frames share.
//
// # Replay, copies and segment removal
//
// The state is a set of cells, one per (group, index) and one per (group, key). An entry sets one
// cell. A prefix or suffix deletion clears the group's cells up to or from a bound, and removing a
// group clears all of them. The last record that touched a cell determines its content. Invariants:
//
//  1. Replay without the oldest segment gives the same state if and only if no cell is set by a
//     record in it, because a cell last cleared there also starts out empty. Deletions and removals
//     never need to be copied.
//  2. A copy sets a cell to what it already holds at that point in the log. The writer copies
//     between batches, from the state of exactly the batches written so far, so a copy never
//     restores deleted data.
//  3. Only the oldest segment is removed, because the deletions in a later one may hide earlier
//     records. It is removed only after its live records are copied and synced, and after the
//     watermark says that the log starts after it.
//  4. At every point, the state from replaying the remaining log is a subset of the true state. So
//     an entry never finds a set cell, and a copy finds an empty cell or the same term. At the end
//     the two states are equal, and each group's entries are contiguous. Open checks this.
//
// # Collection
//
// After each batch the writer examines the oldest sealed segment. If nothing in it is live, the
// maintainer removes it. Its live records are copied to the end of the log if they fill at most 1/8
// of it, or if there are at least 4 sealed segments and at most half of their data is live. One
// pass copies at most 256 KiB or 1/8 of a segment, and then waiting calls go first.
//
// # Full disk
//
// The next segment is preallocated. If that fails for lack of space, the log continues in the
// current segment and reserves its last 1/8, at most 8 MiB, for writes that must not fail: stable
// keys, deletions and removals. Appends then return ErrNoSpace without writing anything, and
// succeed again as soon as there is space. Any other write error stops the log permanently
// (ErrFailed).
package wal
