package commit

import (
	"iter"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/txn/participant"
)

// A transaction may be larger than a log entry. The driver sends its prewrites, validations
// and resolutions in chunks, one chunk after the other. A chunk would fit into one entry even if
// all its names were in one partition, so the limits of a transaction do not depend on the layout.
// A chunk of writes or resolutions has at most about 500 names, because the other writes of a
// partition wait while it is applied.
const (
	writesChunkBytes = 1 << 20   // by writeWeight
	namesChunkBytes  = 256 << 10 // by nameWeight
	// chunkTime is what each writesChunkBytes adds to the deadline of a commit.
	chunkTime = 250 * time.Millisecond
	// splitAttempts is how often a prewrite or a validation is sent while partitions split.
	splitAttempts = 8
	// recordInlineBytes is the most, by nameWeight, that the record's list of names may have to
	// share an operation with the largest write.
	recordInlineBytes = 32 << 10

	// A chunk fits into a log entry together with a record, and a record can list the names of a chunk.
	_ = uint64(router.EntryBytesMax - writesChunkBytes - namesChunkBytes)
	_ = uint64(participant.RecordBytesMax - namesChunkBytes)
)

// nameWeight is an upper bound of the size of a name in an operation or a record.
func nameWeight(n op.Name) int { return mvcc.RowBytes + len(n.Key) + len(n.Sub) }

func readWeight(r op.ReadVersion) int { return nameWeight(r.Name) }

// transferTime returns what the replication of this many bytes over slow links adds to the deadline
// of a commit. It allows less than the network does, because the intents of a failed parallel
// commit block their keys until the deadline.
func transferTime(bytes int) time.Duration {
	return min(raftgroup.TransferTime(bytes)/4, 30*time.Second)
}

// writeWeight estimates what the intent of a write counts against the limit of a log entry: its
// value, a few rows that contain the escaped name, the primary key, and a copy of a small old value.
func writeWeight(w *op.Write, primary op.Name) int {
	return len(w.Value) + len(w.Events) + 6*nameWeight(w.Name) + 2*nameWeight(primary) + 1<<10
}

// ChunkNames splits names into chunks whose operations fit into one log entry.
func ChunkNames(names []op.Name) iter.Seq[[]op.Name] {
	return chunk.ByWeight(names, namesChunkBytes, nameWeight)
}
