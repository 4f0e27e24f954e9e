package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/fs/fsync"
)

// keyDiscardedEnd is the stable store key for the end position of a discarded log. A log is
// discarded when a replica is destroyed or has lost its state.
const keyDiscardedEnd = "Had"

// Destroy removes the log and the directory of a closed replica. It keeps the replica's promises:
// its term, its vote and the position where its log ended. A stale peer may still rely on them, so
// a replica recreated here must not elect a candidate with a shorter log, even while its own log is
// still catching up.
func Destroy(log LogStore, dir string) error {
	end, err := lastEntry(log, dir)
	if err == nil {
		_, err = saveDiscardedEnd(log, end)
	}
	if err != nil {
		return err
	}
	if err := log.DeleteRange(0, math.MaxUint64); err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	// Snapshot metadata that reappeared after a power failure would conflict with the next
	// replica's state.
	return fsync.Sync(filepath.Dir(dir))
}

// saveDiscardedEnd stores end unless an earlier discarded log was longer. It returns the later of
// the two positions.
func saveDiscardedEnd(log raft.StableStore, end logPosition) (had logPosition, err error) {
	if had, err = loadDiscardedEnd(log); err != nil || !end.after(had) {
		return had, err
	}
	return end, log.Set([]byte(keyDiscardedEnd), end.encode())
}

// logPosition identifies a log entry.
type logPosition struct{ term, index uint64 }

// after reports whether a log that ends at p is more up to date than one that ends at q.
func (p logPosition) after(q logPosition) bool {
	return p.term > q.term || p.term == q.term && p.index > q.index
}

func (p logPosition) encode() []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, p.term), p.index)
}

func loadDiscardedEnd(log raft.StableStore) (logPosition, error) {
	b, err := log.Get([]byte(keyDiscardedEnd))
	switch {
	case err != nil && err.Error() == "not found": // hashicorp/raft prescribes this text.
		return logPosition{}, nil
	case err == nil && len(b) != 16:
		err = fmt.Errorf("%w: invalid end position of a discarded log", ErrCorrupt)
	}
	if err != nil {
		return logPosition{}, err
	}
	return logPosition{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}, nil
}

// lastEntry returns the position of the last log entry, or of the snapshot if the log is empty.
func lastEntry(log LogStore, dir string) (logPosition, error) {
	m, err := readSnapshotMeta(filepath.Join(dir, metaFileName))
	last, lastErr := log.LastIndex()
	if err = errors.Join(err, lastErr); err != nil {
		return logPosition{}, err
	}
	if last > 0 {
		var e raft.Log
		err := log.GetLog(last, &e)
		return logPosition{e.Term, last}, err
	}
	if m == nil {
		return logPosition{}, nil
	}
	return logPosition{m.term, m.index}, nil
}
