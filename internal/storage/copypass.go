package storage

import (
	"bytes"
	"slices"

	"kahuna/internal/op"
)

// A pass completes or drops the copies. To complete them, it copies the records that are newer than the marker, and then
// deletes the copies whose names are not in the name index. That builds them, repairs them after a crash, and catches up
// with an earlier release. To drop them, it deletes all.
//
// No flush runs during a step, so a step cannot overwrite a newer copy. Flushes copy the records behind it.

// stepRows is the number of rows that one step visits.
const stepRows = 2048

// copyPass is the position of a pass.
type copyPass struct {
	// since is the Badger version up to which records need no new copy.
	since uint64
	// next is the key of the next record, or of the next copy once all records have been visited.
	next []byte
}

// beginPass enters a state that needs a pass.
func (c *Copies) beginPass(s CopyState, since uint64) {
	c.setState(s)
	c.pass = copyPass{since: since, next: []byte{byte(KindCopy)}}
	if s == CopiesBuilding {
		c.pass.next, _ = keyRecords()
	}
}

// keyRecords returns the range of the records that get copies.
func keyRecords() (lo, hi []byte) {
	return Bounds(KindCurrent, op.SpaceKey, op.Position{}, op.Position{})
}

// allCopies returns the range of the copies.
func allCopies() (lo, hi []byte) { return []byte{byte(KindCopy)}, []byte{byte(KindCopy) + 1} }

// InPass reports whether the copies need calls of Step.
func (c *Copies) InPass() bool { return c.State() == CopiesBuilding || c.State() == CopiesDropping }

// Step advances the pass, if there is one, by some milliseconds of work.
func (c *Copies) Step() error {
	return c.change(func() error {
		if !c.InPass() {
			return nil
		}
		rows, err := c.nextRows()
		if err != nil {
			return err
		}
		if err := c.writeAll(rows); err != nil {
			return err
		}
		if c.pass.next == nil {
			return c.endPass()
		}
		return nil
	})
}

// nextRows returns the writes of the next step, and advances the pass.
func (c *Copies) nextRows() (run, error) {
	if err := c.buffer.renewBase(); err != nil { // The base must have the writes of earlier steps.
		return nil, err
	}
	v := c.buffer.newView()
	defer c.releaseView(v)
	if Kind(c.pass.next[0]) == KindCurrent {
		return c.newCopies(v.base)
	}
	deletions, err := c.deleteCopies(v.base)
	if err != nil || c.State() == CopiesDropping {
		return deletions, err
	}
	return c.withoutIndexed(v.base, deletions)
}

// visit calls fn for the next rows of the pass below hi, except for delete markers. After the last row, the pass continues at then.
func (c *Copies) visit(b *base, hi, then []byte, fn func(storedRow)) error {
	lo, visited := c.pass.next, 0
	c.pass.next = then
	return c.walkStored(b, lo, hi, func(row storedRow) bool {
		if visited == stepRows {
			c.pass.next = bytes.Clone(row.key)
			return false
		}
		visited++
		if !row.marker {
			fn(row)
		}
		return true
	})
}

// newCopies returns the copies that the next records need.
func (c *Copies) newCopies(b *base) (rows run, err error) {
	_, hi := keyRecords()
	firstCopy, _ := allCopies()
	err = c.visit(b, hi, firstCopy, func(row storedRow) {
		if row.version > c.pass.since && isCopied(row.key) {
			rows = append(rows, newRunEntry(&write{key: appendCopy(nil, row.key), value: bytes.Clone(row.value)}))
		}
	})
	slices.SortFunc(rows, runEntry.compare)
	return rows, err
}

// deleteCopies returns the deletions of the next copies.
func (c *Copies) deleteCopies(b *base) (rows run, err error) {
	_, hi := allCopies()
	err = c.visit(b, hi, nil, func(row storedRow) {
		rows = append(rows, newRunEntry(&write{key: bytes.Clone(row.key), deleted: true}))
	})
	return rows, err
}

// withoutIndexed returns those of the sorted writes of copies whose names are not in the name index.
func (c *Copies) withoutIndexed(b *base, rows run) (strays run, err error) {
	names := ascendingReader{engine: c.engine, base: b}
	defer names.close()
	var name []byte
	for _, w := range rows {
		name = append(append(name[:0], byte(KindName)), w.key[1:]...)
		_, indexed, err := names.get(name)
		if err != nil {
			return nil, err
		}
		if !indexed {
			strays = append(strays, w)
		}
	}
	return strays, nil
}

func (c *Copies) endPass() error {
	end, marker := CopiesComplete, markerOf(CopiesComplete)
	if c.State() == CopiesDropping {
		end, marker = CopiesAbsent, newRunEntry(&write{key: copyMarkerKey, deleted: true})
	}
	if err := c.writeThrough(run{marker}); err != nil {
		return err
	}
	if err := c.buffer.renewBase(); err != nil {
		return err
	}
	c.setState(end)
	return nil
}
