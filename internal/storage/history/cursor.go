package history

import (
	"bytes"

	"github.com/dgraph-io/badger/v4/table"

	"kahuna/internal/storage/badgerx"
)

// cursor iterates over all rows of one run, including hidden ones.
//
// A table's iterator ends at a damaged block as it does at the end of the table, and its error is
// private. The cursor therefore uses an iterator only where the table's bounds promise a row.
// The iterator also trusts the table's index, so a BlockCursor follows it.
type cursor struct {
	run     *run
	reverse bool
	index   int // of the open file
	it      *table.Iterator
	blocks  badgerx.BlockCursor
	// key is nil at the end. key and value are valid until the cursor moves.
	key, value []byte
	// pack has no rows unless the iterator is on a pack. row is then the cursor's index in it.
	pack pack
	row  int
}

// seek moves to the first row at or after a table key, or in reverse to the last at or before it.
func (c *cursor) seek(key []byte) error {
	files := c.run.files
	index := c.run.find(key)
	entry := key
	if c.reverse && index < len(files) { // A pack that ends after the key may begin before it.
		found, value, err := files[index].checker.Ceiling(nil, key)
		if err != nil {
			return err
		}
		if isPack(value) {
			entry = found
		}
	}
	if c.reverse && (index == len(files) || files[index].startsAfter(entry)) {
		index--
	}
	err := c.open(index, entry)
	for err == nil && len(c.pack.rows) > 0 && bytes.Compare(key, c.key) == c.step() {
		err = c.advance()
	}
	return err
}

// step returns the direction of the cursor as 1 or -1.
func (c *cursor) step() int {
	if c.reverse {
		return -1
	}
	return 1
}

// advance moves to the next row.
func (c *cursor) advance() error {
	if row := c.row + c.step(); row >= 0 && row < len(c.pack.rows) {
		c.selectRow(row)
		return nil
	}
	t := c.run.files[c.index].table
	last, next := t.Biggest(), c.index+1
	if c.reverse {
		last, next = t.Smallest(), c.index-1
	}
	if bytes.Equal(c.it.Key(), last) {
		return c.open(next, nil)
	}
	c.it.Next()
	return c.load()
}

// open seeks a key in a file, or rewinds the file if the key is nil. If the run has no such file, the
// cursor ends.
func (c *cursor) open(index int, key []byte) error {
	c.close()
	if index < 0 || index >= len(c.run.files) {
		return nil
	}
	f := c.run.files[index]
	if err := c.blocks.Seek(f.checker, key, c.reverse); err != nil {
		return err
	}
	flags := table.NOCACHE
	if c.reverse {
		flags |= table.REVERSED
	}
	c.index, c.it = index, f.table.NewIterator(flags)
	if key == nil {
		c.it.Rewind()
	} else {
		c.it.Seek(key)
	}
	return c.load()
}

// load moves to the first row of the iterator's entry, in the direction of the cursor.
func (c *cursor) load() error {
	f := c.run.files[c.index]
	if !c.it.Valid() {
		return f.damaged("a block cannot be read")
	}
	c.key, c.value = c.it.Key(), c.it.Value().Value
	c.pack.reset()
	if err := c.blocks.Reach(c.key); err != nil || !isPack(c.value) {
		return err
	}
	if err := c.pack.decode(f, c.key, c.value); err != nil {
		return err
	}
	if c.reverse {
		c.selectRow(len(c.pack.rows) - 1)
	} else {
		c.selectRow(0)
	}
	return nil
}

func (c *cursor) selectRow(i int) {
	c.row = i
	c.key, c.value = c.pack.row(i)
}

func (c *cursor) close() {
	if c.it != nil {
		_ = c.it.Close() // It fails only when it drops the table's last reference, which the file keeps.
	}
	c.it, c.key, c.value = nil, nil, nil
	c.pack.reset()
}
