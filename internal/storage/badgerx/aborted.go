package badgerx

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/table"
	"google.golang.org/protobuf/proto"
)

const (
	manifestHeaderBytes = 8
	// recordHeaderBytes covers the length and the checksum. That many zeros are an empty record.
	recordHeaderBytes = 8
)

// AbortedRecord is a MANIFEST record of a flush or compaction that Badger has rolled back.
//
// If the sync of a record fails, Badger deletes the new tables and keeps the input, but leaves the
// record in the file. Badger would then refuse to open the store, although no data is lost.
type AbortedRecord struct {
	// Offset is the position of the record in MANIFEST.
	Offset int64
	// Flush is set for the record of a flush, whose input is a memtable log.
	Flush bool
	// Tables are the tables that MANIFEST lists without the record.
	Tables []uint64
	// Manifest is the content of MANIFEST with empty records in place of this one. It is not shorter
	// than before, so it still agrees with the last checkpoint.
	Manifest []byte
}

// manifestRecord is a decoded record and its position in MANIFEST.
type manifestRecord struct {
	start, end       int
	created, deleted []uint64
}

// FindAborted returns the record that created a missing table, if no later record depends on it,
// and otherwise nil. ids and end are the results of ReadManifest. Damage can look the same, so the
// caller must verify that the record's input exists.
func FindAborted(dir string, ids []uint64, end int64) (*AbortedRecord, error) {
	missing, found, err := findMissingTable(dir, ids)
	if !found {
		return nil, err
	}
	content, err := os.ReadFile(filepath.Join(dir, badger.ManifestFilename))
	if err != nil {
		return nil, err
	}
	records, err := decodeRecords(content[:end])
	if err != nil {
		return nil, err
	}
	i := len(records) - 1 // Badger may reuse an ID after a restart, so the last creation counts.
	for !slices.Contains(records[i].created, missing) {
		i--
	}
	aborted := records[i]
	// The first record is a snapshot of all tables, so the state before it is unknown.
	if i == 0 || slices.ContainsFunc(records[i+1:], aborted.isNeededBy) {
		return nil, nil
	}
	tables := slices.DeleteFunc(slices.Clone(ids), aborted.creates)
	emptyRecords := (aborted.end - aborted.start + recordHeaderBytes - 1) / recordHeaderBytes
	return &AbortedRecord{
		Offset:   int64(aborted.start),
		Flush:    aborted.isFlush(),
		Tables:   append(tables, aborted.deleted...),
		Manifest: slices.Concat(content[:aborted.start], make([]byte, emptyRecords*recordHeaderBytes), content[aborted.end:end]),
	}, nil
}

// findMissingTable returns a table whose file is missing or empty. Badger truncates a file before it
// removes it.
func findMissingTable(dir string, ids []uint64) (id uint64, found bool, err error) {
	for _, id := range ids {
		info, err := os.Stat(table.NewFilename(id, dir))
		if errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
			return id, true, nil
		}
		if err != nil {
			return 0, false, err
		}
	}
	return 0, false, nil
}

// decodeRecords decodes the part of MANIFEST that ReadManifest has verified.
func decodeRecords(content []byte) (records []manifestRecord, err error) {
	for start := manifestHeaderBytes; start < len(content); {
		end := start + recordHeaderBytes + int(binary.BigEndian.Uint32(content[start:]))
		var changes pb.ManifestChangeSet
		if err := proto.Unmarshal(content[start+recordHeaderBytes:end], &changes); err != nil {
			return nil, err
		}
		records = append(records, manifestRecord{
			start:   start,
			end:     end,
			created: tableIDs(&changes, pb.ManifestChange_CREATE),
			deleted: tableIDs(&changes, pb.ManifestChange_DELETE),
		})
		start = end
	}
	return records, nil
}

// tableIDs returns the tables that a record creates or deletes.
func tableIDs(record *pb.ManifestChangeSet, op pb.ManifestChange_Operation) (ids []uint64) {
	for _, change := range record.Changes {
		if change.Op == op {
			ids = append(ids, change.Id)
		}
	}
	return ids
}

func (r manifestRecord) creates(id uint64) bool { return slices.Contains(r.created, id) }

func (r manifestRecord) isFlush() bool { return len(r.created) > 0 && len(r.deleted) == 0 }

// isNeededBy reports whether a later record compacts a table of r, or flushes a later memtable.
func (r manifestRecord) isNeededBy(later manifestRecord) bool {
	return slices.ContainsFunc(later.deleted, r.creates) || r.isFlush() && later.isFlush()
}
