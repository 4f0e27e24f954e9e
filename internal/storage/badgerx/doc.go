// Package badgerx holds everything that relies on Badger's private parts. Each use remains because
// Badger's public API would lose safety or cost more than a tenth of a node's write throughput.
//
//   - checksum.go replaces y.ErrChecksumMismatch. Badger otherwise treats a damaged block as the
//     end of its table and returns no error. The count of mismatches is per process
//     (TestChecksumMismatchIsCounted).
//   - tablecheck.go knows the layout of a table, the probes of its Bloom filter, and which index
//     entries and blocks a seek reads. reader.go and iterator.go know which tables a read consults,
//     and that an iterator keeps its tables. Badger verifies neither an open index nor the framing of
//     a block (TestDamageThatBadgerIgnores, TestDamageNeverChangesAResult).
//   - ceiling.go parses the blocks of history files. Badger's iterator takes several times as long to find
//     one row (TestLookup in package history).
//   - listing.go learns of each change of the tables from the encoder that outputcheck.go wraps. Badger
//     encodes a MANIFEST record before it applies it (TestReadsCheckNewTables).
//   - memlog.go and files.go know Badger's file names and parse its memtable logs. DB.Sync does not
//     sync immutable memtables, and Badger silently truncates a log at a damaged entry, so neither
//     a checkpoint nor recovery can rely on it (TestMemLogFormat).
//   - tables.go parses the framing of MANIFEST, where Badger mistakes a damaged length for a torn
//     write, and verifies tables before Badger opens them (TestManifestFormat).
//   - aborted.go finds a record that Badger left in MANIFEST after a failed sync, although it deleted
//     the record's tables (TestAbortedCompactionRecord in package storage).
//   - outputcheck.go wraps the protobuf encoder of MANIFEST records, to fail a compaction that could
//     not create a table. Badger ignores that error and deletes the input
//     (TestMissingTableAbortsCompaction). It counts the tables by two debug messages, and attributes
//     those to a compaction by the goroutine IDs in Go's stack traces
//     (TestCompactionsAreCheckedSeparately). If either changes, no compaction succeeds
//     (TestUnknownCompactionIsRefused).
//   - logger.go recognises a failed compaction by its log text. Badger reports it in no other way
//     (TestFailedCompactionIsReported).
//   - logger.go also blocks a compaction at its debug message before each table. Badger has no API
//     to pause compactions (TestCompactionProgressIsReported).
//   - memory.go drains the private pool of table builder buffers, lowers MemTableSize after Badger
//     has derived its transaction limit from it, and changes the size of tables while Badger runs
//     (TestMemoryTuningFindsItsFields).
//   - txn.go sets the private field Txn.duplicateWrites, the only way to write a transaction in key
//     order (TestSetInOrder), and repeats Badger's size rules (TestTxnLimits).
//
// Package history builds and reads tables with Badger's package table, and assumes three things
// (TestFileOfRelease120 in that package):
//
//   - A table compares the last eight bytes of keys separately from the rest.
//   - Its Bloom filter holds the y.Hash of that rest.
//   - Later versions of Badger still read the format, although no MANIFEST names its version.
//
// TestBadgerVersion fails on any upgrade of Badger, so that the assumptions that no test can
// observe are reviewed. They are listed under "Recovery" in the documentation of package storage.
package badgerx
