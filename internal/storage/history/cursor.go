package history

import (
	"bytes"

	"github.com/dgraph-io/badger/v4/table"
)

// cursor iterates over all rows of one run, including hidden ones.
//
// A table's iterator ends at a damaged block as it does at the end of the table, and its error is
// private. The cursor therefore uses an iterator only where the table's bounds promise a row.
type cursor struct {
	run     *run
	reverse bool
	index   int // of the open file
	it      *table.Iterator
	// key is nil at the end. key and value are valid until the cursor moves.
	key, value []byte
}

// seek moves to the first row at or after a table key, or in reverse to the last at or before it.
func (c *cursor) seek(key []byte) error {
	files := c.run.files
	index := c.run.find(key)
	if c.reverse && (index == len(files) || files[index].startsAfter(key)) {
		index--
	}
	if !c.open(index) {
		return nil
	}
	c.it.Seek(key)
	return c.load()
}

// step moves to the next row.
func (c *cursor) step() error {
	t := c.run.files[c.index].table
	last, next := t.Biggest(), c.index+1
	if c.reverse {
		last, next = t.Smallest(), c.index-1
	}
	switch {
	case !bytes.Equal(c.key, last):
		c.it.Next()
	case c.open(next):
		c.it.Rewind()
	default:
		return nil
	}
	return c.load()
}

// open starts a new iterator on a file. It returns false if the run has no such file.
func (c *cursor) open(index int) bool {
	c.close()
	if index < 0 || index >= len(c.run.files) {
		return false
	}
	flags := table.NOCACHE
	if c.reverse {
		flags |= table.REVERSED
	}
	c.index, c.it = index, c.run.files[index].table.NewIterator(flags)
	return true
}

func (c *cursor) load() error {
	if !c.it.Valid() {
		return c.run.files[c.index].damaged("a block cannot be read")
	}
	c.key, c.value = c.it.Key(), c.it.Value().Value
	return nil
}

func (c *cursor) close() {
	if c.it != nil {
		_ = c.it.Close() // It fails only when it drops the table's last reference, which the file keeps.
	}
	c.it, c.key, c.value = nil, nil, nil
}
