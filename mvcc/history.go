package mvcc

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// historyScanner scans the unfiled versions at or below the safe point, name by name and newest
// first. It seeks past versions that it does not need.
type historyScanner struct {
	r    UnfiledReader
	safe op.Timestamp
	rows int // versions scanned so far
	max  int // limit for rows; the scan ends at the next name after that

	prefix []byte // history key prefix of the current name
	name   op.Name
	newer  int // its versions above the safe point scanned so far
	older  int // its versions at or below the safe point scanned so far
	// newerRev is the revision of the last one scanned above the safe point, or 0.
	newerRev uint64
}

// historyRow is a version in the history. key and Value are valid only during the callback.
type historyRow struct {
	stored
	key      []byte
	first    bool   // the first version visited for this name
	newerRev uint64 // see historyScanner
}

type move int

const (
	nextVersion move = iota
	nextName         // skip the name's remaining versions
	stop
)

// newerMax is how many versions above the safe point the scanner steps over before it seeks. A seek
// costs as much as a few dozen steps.
const newerMax = 64

// run calls fn for every version. If it reaches max, it returns the position at which to resume.
// next is nil if the scan reached the end or fn stopped it.
func (w *historyScanner) run(lo, hi []byte, fn func(n op.Name, v historyRow) (move, error)) (next *op.Position, err error) {
	for lo != nil {
		from := lo
		lo = nil
		err = w.r.ScanUnfiled(from, hi, func(key, value []byte) (bool, error) {
			w.rows++
			enter, err := w.enter(key)
			if err != nil {
				return false, err
			}
			if enter && w.rows > w.max {
				next = positionOf(w.name)
				return false, nil
			}
			s, err := decode(value)
			if err != nil {
				return false, err
			}
			if w.versionOf(key) > w.safe {
				lo = w.passNewer(&s)
				return lo == nil, nil
			}
			if s.awaits(w.safe) {
				return true, nil
			}
			w.older++
			then, err := fn(w.name, historyRow{stored: s, key: key, first: w.older == 1, newerRev: w.newerRev})
			if then == nextName {
				lo = storage.PrefixEnd(nil, w.prefix)
			}
			return then == nextVersion, err
		})
		if err != nil {
			return nil, err
		}
	}
	return next, nil
}

// passNewer counts a version above the safe point. It returns a key if the scan should seek to it.
func (w *historyScanner) passNewer(s *stored) (to []byte) {
	w.newer++
	w.newerRev = s.Rev
	if w.newer <= newerMax {
		return nil
	}
	return binary.BigEndian.AppendUint64(bytes.Clone(w.prefix), ^uint64(w.safe))
}

// enter records the name of a history key and reports whether it differs from the previous one.
func (w *historyScanner) enter(key []byte) (bool, error) {
	if len(key) > 8 && bytes.Equal(key[:len(key)-8], w.prefix) {
		return false, nil
	}
	n, _, err := storage.ParseHistory(key)
	if err != nil {
		return false, err
	}
	w.name = n.Clone()
	w.prefix, w.newer, w.older, w.newerRev = append(w.prefix[:0], key[:len(key)-8]...), 0, 0, 0
	return true, nil
}

func (w *historyScanner) versionOf(key []byte) op.Timestamp {
	return op.Timestamp(^binary.BigEndian.Uint64(key[len(key)-8:]))
}

// historyBounds returns the history keys of a range that starts at a Name.Sub of the key at from.
func historyBounds(sp op.Space, from op.Position, sub []byte, to op.Position) (lo, hi []byte) {
	lo, hi = storage.Bounds(storage.KindHistory, sp, from, to)
	if len(sub) > 0 {
		lo = storage.AppendHistoryPrefix(nil, op.Name{Space: sp, Key: from.Name, Sub: sub})
	}
	return lo, hi
}

func positionOf(n op.Name) *op.Position { return &op.Position{Slot: n.Slot(), Name: n.Key} }

// positionAfter returns the first position after a name.
func positionAfter(n op.Name) op.Position {
	return op.Position{Slot: n.Slot(), Name: append(bytes.Clone(n.Key), 0)}
}
