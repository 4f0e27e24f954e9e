package storage

import (
	"bytes"
	"slices"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/storage/history"
)

// A filed version is a KindHistory key that a flush moves to the history files instead of Badger. The
// header of its value marks it, so it stays filed when it is copied to another store. Readers find it
// like any other key, but Delete does not remove it. DropHistory and ClearHistory do. A key must not be
// filed while Badger has it.

// FiledVersion returns the key and value of a filed version that was current from ts until replaced.
// The lifetimes of a name's filed versions must not overlap. Builds of cluster version 2 cannot open a
// store that has had one.
func FiledVersion(n op.Name, ts, replaced op.Timestamp, version []byte) (key, value []byte) {
	pair := AppendHistory(make([]byte, 0, namedBytes+len(n.Key)+len(n.Sub)+history.HeaderBytes+len(version)), n, ts)
	end := len(pair)
	pair = append(history.AppendHeader(pair, replaced), version...)
	return pair[:end:end], pair[end:]
}

// TrimFiled returns a value without the header that FiledVersion adds, if it has one.
func TrimFiled(value []byte) []byte {
	if history.HasHeader(value) {
		return value[history.HeaderBytes:]
	}
	return value
}

func isHistory(key []byte) bool { return len(key) > 0 && Kind(key[0]) == KindHistory }

func (w *write) filed() bool { return isHistory(w.key) && history.IsRow(w.key, w.value) }

// historyEdit returns an edit of the positions [from, to).
func historyEdit(from, to op.Position) history.Edit {
	e := history.Edit{Lo: appendPosition(nil, from)}
	if to.Slot > 0 || len(to.Name) > 0 {
		e.Hi = appendPosition(nil, to)
	}
	return e
}

// DropHistory deletes the filed versions in [from, to) that were replaced at or below a timestamp. Its
// cost does not depend on their number. No such version may be written afterwards, until ClearHistory.
func (b *Batch) DropHistory(from, to op.Position, upTo op.Timestamp) {
	if b.ended != nil {
		return
	}
	e := historyEdit(from, to)
	e.Floor = upTo
	b.own.edits = append(b.own.edits, e)
}

// ClearHistory deletes all filed versions in [from, to). Nothing may write that range meanwhile.
func (s *Store) ClearHistory(from, to op.Position) error {
	if err := s.admit(s.writes); err != nil {
		return err
	}
	err := s.buffer.flush() // An edit clears only files.
	s.writes.end()
	if err != nil {
		return err
	}
	e := historyEdit(from, to)
	e.Clear = true
	return s.buffer.commit(&writeSet{edits: []history.Edit{e}})
}

// MeasureFiled estimates the filed versions without reading the files. It calls fn with shares of their
// size, and the timestamp at which each share was replaced.
func (v *Snapshot) MeasureFiled(fn func(replaced op.Timestamp, bytes int64)) error {
	if v.ended != nil {
		return v.ended
	}
	v.view.files.Measure(v.view.floors, fn)
	for _, r := range v.view.runs {
		for _, w := range r.withPrefix(historyPrefix) {
			if w.filed() && !v.view.hides(w.write) {
				fn(history.Replaced(w.value), int64(len(w.key)+len(w.value)))
			}
		}
	}
	return nil
}

var historyPrefix = []byte{byte(KindHistory)}

// withPrefix returns the writes whose keys have a prefix.
func (r run) withPrefix(prefix []byte) run {
	return newRunCursor(r, span{lo: prefix, hi: PrefixEnd(nil, prefix)}).rest
}

// withEdits returns the view with the floors that a batch sees.
func (v view) withEdits(own *writeSet) view {
	for _, e := range own.edits {
		v.floors = v.floors.Apply(e, v.files)
	}
	return v
}

// hides reports whether a buffered write is a filed version that has been dropped.
func (v view) hides(w *write) bool { return w.filed() && v.floors.Hides(w.key, w.value) }

// getIn returns the value of a key in a view.
func (e *engine) getIn(v view, key []byte) (value []byte, ok bool, err error) {
	switch w := find(v.runs, key); {
	case w != nil && v.hides(w):
		return e.bufferedValue(&write{deleted: true})
	case w != nil:
		return e.bufferedValue(w)
	case isHistory(key):
		value, err = e.getFiled(v, key)
		if err != nil || value != nil {
			return value, err == nil, err
		}
	}
	return e.getStored(v, key)
}

// getFiled returns a copy of a value in the history files, or nil.
func (e *engine) getFiled(v view, key []byte) (value []byte, err error) {
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.end()
	defer e.recoverPanic(nil, &err)
	it := v.files.NewIterator(v.floors, key, slices.Concat(key, []byte{0}), false)
	defer it.Close()
	_, value, err = it.Peek()
	if err != nil {
		return nil, e.fatal.raise(err)
	}
	return bytes.Clone(value), nil
}

// FiledAt returns the value of the filed version that was current at the timestamp of a history key, or nil. That version
// is the first row from the key on, but this lookup needs neither Badger nor an iterator. The value is valid like that of Get.
func (r *reader) FiledAt(key []byte) (value []byte, err error) {
	err = r.withView(func(v view) (err error) {
		if err := r.s.begin(); err != nil {
			return err
		}
		defer r.s.end()
		defer r.s.recoverPanic(nil, &err)
		wanted := searchEntry(key)
		for _, run := range v.runs {
			i, _ := slices.BinarySearchFunc(run, wanted, runEntry.compare)
			if i < len(run) && run[i].filed() && history.Covers(run[i].key, run[i].value, key) {
				if !v.hides(run[i].write) {
					value = run[i].value
				}
				return nil
			}
		}
		value, err = v.files.Lookup(v.floors, key, &r.filedRun)
		if err != nil {
			return r.s.fatal.raise(err)
		}
		return nil
	})
	return value, err
}

// readsFiles reports whether a scan must include the history files.
func (p span) readsFiles() bool {
	below := len(p.hi) > 0 && bytes.Compare(p.hi, historyPrefix) <= 0
	above := len(p.lo) > 0 && Kind(p.lo[0]) > KindHistory
	return !p.unfiled && !below && !above
}

// fileCursor is a cursor over the history files. It ends early at an error.
type fileCursor struct {
	it     *history.Iterator
	idle   *atomic.Pointer[history.Iterator] // takes the iterator afterwards; may be nil
	row    write
	peeked bool
	err    error
}

// openFiles returns a cursor over a span of the view's files. The caller must close it.
func (v view) openFiles(p span) *fileCursor {
	c := &fileCursor{}
	if v.idle != nil && !p.reverse {
		c.idle = v.idle
		c.it = v.idle.Swap(nil)
	}
	if c.it == nil {
		c.it = v.files.NewIterator(v.floors, p.lo, p.hi, p.reverse)
	} else {
		c.it.Reset(p.lo, p.hi)
	}
	return c
}

func (c *fileCursor) close() {
	if c.idle == nil || c.err != nil || !c.idle.CompareAndSwap(nil, c.it) {
		c.it.Close()
	}
}

func (c *fileCursor) peek() *write {
	if !c.peeked && c.err == nil {
		c.row.key, c.row.value, c.err = c.it.Peek()
		c.peeked = true
	}
	if c.row.key == nil {
		return nil
	}
	return &c.row
}

func (c *fileCursor) next() {
	c.it.Next()
	c.peeked = false
}

func (c *fileCursor) skip(to []byte) {
	c.it.Skip(to)
	c.peeked = false
}
