package storage

import (
	"bytes"
	"errors"
	"slices"
	"sync/atomic"

	"kahuna/internal/op"
)

// Records are ordered by slot, so a scan in name order makes a point read for each record that is not cached. The copies
// (KindCopy) hold the current records of the indexed names a second time, in name order, and a Listing reads those instead.
// They are local and derived. No format depends on them, and a release that does not know them ignores them.
//
// A flush writes its records in one Badger transaction, and then their copies. If the copies are complete, it ends with the
// marker. A crash between those transactions, or any write by an earlier release, leaves Badger's version above the marker's.
// The next start then does not read the copies until a pass has copied the newer records again (copypass.go).
//
// Invariants:
//
//  1. In a view with complete copies, a record that has no write in the runs has no copy, or an equal one.
//  2. If the marker says that the copies are complete, every record with a lower Badger version has no copy, or an equal one.
//  3. The name index alone says which names exist. A missing copy costs a point read, and a stray one only space.
//  4. If there is no marker, there are no copies.

// CopyState says whether a store has copies.
type CopyState int32

// Start leads from CopiesAbsent and CopiesDropping to CopiesBuilding, and Stop from the other two states to CopiesDropping.
// A pass leads from CopiesBuilding to CopiesComplete, and from CopiesDropping to CopiesAbsent.
const (
	CopiesAbsent   CopyState = iota
	CopiesBuilding           // Flushes write copies, but listings do not read them.
	CopiesComplete           // Flushes write copies, and listings read them.
	CopiesDropping           // Copies may be stale. Nothing reads or writes them.
)

// copyMarkerKey holds CopiesComplete or CopiesDropping as one byte. The second also stands for a first pass that has not ended.
var copyMarkerKey = []byte{byte(KindFormat), 4}

// Copies controls the copies of a store's records. Only one goroutine may call Start, Stop and Step.
type Copies struct {
	*engine
	buffer *writeBuffer
	// state and pass change only under buffer.writing.
	state atomic.Int32
	pass  copyPass
	// pointReads and copyReads count the records that listings have read from Badger in each way.
	pointReads, copyReads atomic.Uint64
}

// Copies returns the store's copies of its records in name order.
func (s *Store) Copies() *Copies { return s.buffer.copies }

// State returns the current state.
func (c *Copies) State() CopyState { return CopyState(c.state.Load()) }

// Reads returns how many records listings have read from Badger by point reads, and how many from the copies.
func (c *Copies) Reads() (points, copies uint64) { return c.pointReads.Load(), c.copyReads.Load() }

// open derives the state from the marker. It must precede all commits.
func (c *Copies) open() error {
	v := c.buffer.newView()
	defer c.releaseView(v)
	return c.walkStored(v.base, copyMarkerKey, PrefixEnd(nil, copyMarkerKey), func(row storedRow) bool {
		switch {
		case row.marker:
		case !bytes.Equal(row.value, []byte{byte(CopiesComplete)}):
			c.beginPass(CopiesDropping, 0)
		case row.version == v.base.txn.ReadTs():
			c.setState(CopiesComplete)
		default:
			c.beginPass(CopiesBuilding, row.version)
		}
		return false
	})
}

// setState must precede the first flush that writes no copies, and must follow the base that has all of them.
func (c *Copies) setState(s CopyState) { c.state.Store(int32(s)) }

// Start begins to build the copies, unless they are being built or complete. The caller must then call Step.
func (c *Copies) Start() error {
	return c.change(func() error {
		if c.maintained() {
			return nil
		}
		c.beginPass(CopiesBuilding, 0)
		return c.writeMarker(CopiesDropping)
	})
}

// Stop begins to drop the copies, if they are being built or complete. The caller must then call Step.
func (c *Copies) Stop() error {
	return c.change(func() error {
		if !c.maintained() {
			return nil
		}
		c.beginPass(CopiesDropping, 0)
		return c.writeMarker(CopiesDropping)
	})
}

func (c *Copies) maintained() bool { return c.State() == CopiesBuilding || c.State() == CopiesComplete }

// change calls fn between two flushes. An error of fn is fatal.
func (c *Copies) change(fn func() error) error {
	if err := c.admit(c.writes); err != nil {
		return err
	}
	defer c.writes.end()
	c.buffer.writing.lock()
	defer c.buffer.writing.unlock()
	err := fn()
	if err == nil || errors.Is(err, ErrClosed) {
		return err
	}
	return c.fatal.raise(err)
}

func (c *Copies) writeMarker(s CopyState) error { return c.writeThrough(run{markerOf(s)}) }

func markerOf(s CopyState) runEntry {
	return newRunEntry(&write{key: copyMarkerKey, value: []byte{byte(s)}})
}

// follow copies the records of a flush that has just reached Badger. The caller holds buffer.writing.
func (c *Copies) follow(flushed run) error {
	if !c.maintained() {
		return nil
	}
	var rows run
	for _, w := range flushed {
		if isCopied(w.key) {
			rows = append(rows, newRunEntry(&write{key: appendCopy(nil, w.key), value: w.value, deleted: w.deleted}))
		}
	}
	slices.SortFunc(rows, runEntry.compare)
	if c.State() == CopiesComplete {
		rows = append(rows, markerOf(CopiesComplete))
	}
	return c.writeAll(rows)
}

// isCopied reports whether a key is that of a record which gets a copy.
func isCopied(key []byte) bool {
	isRecord := len(key) > 4 && Kind(key[0]) == KindCurrent
	return isRecord && NameIndexed(op.Space(key[1])) && !isLegacy(key)
}

// appendCopy appends the key of a record's copy, which is that of the record without the slot.
func appendCopy(dst, current []byte) []byte {
	dst = slices.Grow(dst, len(current)-2)
	return append(append(dst, byte(KindCopy), current[1]), current[4:]...)
}
