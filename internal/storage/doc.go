// Package storage holds a node's data in one Badger database. It provides atomic batches,
// consistent snapshots, checkpoints and the key schema. Only this package and its subpackages
// import Badger.
//
// # Writing
//
// A committed Batch goes to the write buffer (buffer.go), where readers see it immediately. The
// buffer is flushed to Badger as one transaction, in key order, when it is large enough and before
// each Checkpoint. Badger therefore receives only the last of many writes to a key, a batch costs
// no Badger transaction, and skip list inserts of adjacent keys hit the CPU cache. Badger always
// holds a prefix of the committed batches. The Raft log is the source of truth, and the store may
// lag behind it.
//
// A flush writes filed versions (historyrows.go) to a history file instead, and lists that file in its
// transaction. It likewise appends large chunks to a value file (valuefiles.go). Package history explains why the files follow
// Badger through a crash.
//
// # Recovery
//
// After a process crash or a power failure the store holds a prefix of the committed batches that
// includes the last completed Checkpoint. Data flushed to Badger is in the page cache, so it
// survives a process crash but not a power failure.
//
// Badger writes a transaction to its memtable's log (a memory-mapped *.mem file) and flushes full
// memtables to tables (*.sst). A power failure may keep the end of a newer log and lose part of an
// older one. Checkpoint therefore syncs every log and records the lengths in the file CHECKPOINT.
// If Open finds a different boot ID there and no clean shutdown, it truncates the logs to those
// lengths and removes the unlisted ones. The result is a prefix because of these properties of
// Badger:
//
//   - A transaction lies in one log: DB.ensureRoomForWrite runs once per request, then
//     DB.writeToLSM writes all of it. Transactions are written in version order: Txn.commitAndSend
//     holds writeChLock.
//   - Memtables are flushed in order, one at a time (DB.flushMemtable). The table
//     (table.CreateTable) and its MANIFEST record (manifestFile.addChanges) are synced before the
//     log is deleted (memTable.DecrRef). So the tables hold a prefix of the memtables, and the
//     listed unflushed logs follow it without a gap.
//   - A log that a reader still references outlives its flush. If truncated and replayed, it could
//     resurrect a key whose tombstone compaction has dropped. Open removes such a log, which it
//     recognises by a first version that is not above the largest version in the tables. This
//     requires that compaction keeps some entry of the last flushed transaction, so every
//     transaction sets at least one key: fillTxn adds a witness key if there are only deletions.
//
// Badger does not sync the directory after it flushes a memtable. The argument therefore also
// assumes that syncing a new file makes its name durable, as ext4, XFS and btrfs do.
//
// # Fatal errors
//
// Each read verifies the parts of the tables and files on which its result depends, and a scan
// does so before it passes a row to its caller; see badgerx.Reader.
//
// The first disk or checksum error stops the store: OnFatal is called once and all later calls
// fail. No compaction replaces its input from then on. Open does not modify a store whose Badger
// files are damaged. See DamagedError.
package storage
