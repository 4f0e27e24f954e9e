package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/fsync"
)

// keyDiscardedEnd is the key under which it stands where a log ended that was given up here: that of a replica before it was made anew, or had lost its state.
const keyDiscardedEnd = "Had"

// Forget removes the log of a replica that is closed, and its directory. What it has promised stays: its term, its vote, and that it has a log up
// to some entry. Who counts on that may still be about, and one that is made anew there is to elect nobody who has less, although its own
// log is only being filled.
func Forget(log LogStore, dir string) error {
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
	return fsync.Sync(filepath.Dir(dir)) // a marker that a power cut brings back would be held against the state of the next replica here
}

// saveDiscardedEnd notes where a log ends that is to go, unless an earlier one went further, and gives the further of the two.
func saveDiscardedEnd(log LogStore, end logPosition) (had logPosition, err error) {
	if had, err = loadDiscardedEnd(log); err != nil || !end.after(had) {
		return had, err
	}
	return end, log.Set([]byte(keyDiscardedEnd), end.encode())
}

// logPosition is where a log ends.
type logPosition struct{ term, index uint64 }

// after is how Raft compares logs: by their last entries.
func (p logPosition) after(q logPosition) bool {
	return p.term > q.term || p.term == q.term && p.index > q.index
}

func (p logPosition) encode() []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, p.term), p.index)
}

func loadDiscardedEnd(log LogStore) (logPosition, error) {
	b, err := log.Get([]byte(keyDiscardedEnd))
	switch {
	case err != nil && err.Error() == "not found": // the text that hashicorp/raft prescribes
		return logPosition{}, nil
	case err == nil && len(b) != 16:
		err = fmt.Errorf("%w: invalid end position of a discarded log", ErrCorrupt)
	}
	if err != nil {
		return logPosition{}, err
	}
	return logPosition{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}, nil
}

// lastEntry is the last one of the log, or the marker's.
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
