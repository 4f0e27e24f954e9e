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

// keyHad is the key under which it stands where a log ended that was given up here: that of a replica before it was made anew, or had lost its state.
const keyHad = "Had"

// Forget removes the log of a replica that is closed, and its directory. What it has promised stays: its term, its vote, and that it has a log up
// to some entry. Who counts on that may still be about, and one that is made anew there is to elect nobody who has less, although its own
// log is only being filled.
func Forget(log LogStore, dir string) error {
	end, err := lastEntry(log, dir)
	if err == nil {
		_, err = remember(log, end)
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

// remember notes where a log ends that is to go, unless an earlier one went further, and gives the further of the two.
func remember(log LogStore, end place) (had place, err error) {
	if had, err = loadHad(log); err != nil || !end.beyond(had) {
		return had, err
	}
	return end, log.Set([]byte(keyHad), end.encode())
}

// place is where a log ends.
type place struct{ term, index uint64 }

// beyond is how Raft compares logs: by their last entries.
func (p place) beyond(q place) bool { return p.term > q.term || p.term == q.term && p.index > q.index }

func (p place) encode() []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, p.term), p.index)
}

func loadHad(log LogStore) (place, error) {
	b, err := log.Get([]byte(keyHad))
	switch {
	case err != nil && err.Error() == "not found": // the text that hashicorp/raft prescribes
		return place{}, nil
	case err == nil && len(b) != 16:
		err = fmt.Errorf("%w: where the log ended before", ErrDamaged)
	}
	if err != nil {
		return place{}, err
	}
	return place{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}, nil
}

// lastEntry is the last one of the log, or the marker's.
func lastEntry(log LogStore, dir string) (place, error) {
	m, err := readMarker(filepath.Join(dir, markerName))
	last, lastErr := log.LastIndex()
	if err = errors.Join(err, lastErr); err != nil {
		return place{}, err
	}
	if last > 0 {
		var e raft.Log
		err := log.GetLog(last, &e)
		return place{e.Term, last}, err
	}
	if m == nil {
		return place{}, nil
	}
	return place{m.term, m.index}, nil
}
