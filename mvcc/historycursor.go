package mvcc

import (
	"bytes"
	"iter"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// cursorSlots bounds one walk of a historyCursor, and thus the deleted rows that it can pass beyond the last wanted name.
const cursorSlots = 8

// historyCursor is scanHistory for names in ascending order. It continues one walk, because starting a scan costs
// as much as reading a hundred rows. It must be closed.
type historyCursor struct {
	r Reader
	// end is the upper bound of the walk. The following fields are unset before the first one.
	end  []byte
	next func() (key, value []byte, ok bool)
	stop func()
	// key and value are the row at which the walk waits. key is nil at its end.
	key, value []byte
	// to is where the walk continues, or nil for the next row.
	to  []byte
	err error
}

func (c *historyCursor) scan(n op.Name, upTo op.Timestamp, fn func(stored) (more bool, err error)) error {
	from, prefix := storage.AppendHistory(nil, n, upTo), storage.AppendHistoryPrefix(nil, n)
	switch {
	case bytes.Compare(from, c.end) >= 0:
		end, _ := storage.Bounds(storage.KindHistory, n.Space, op.Position{Slot: n.Slot() + cursorSlots}, op.Position{})
		c.open(from, end)
	case c.key != nil && bytes.Compare(c.key, from) < 0:
		c.advance(from)
	}
	for ; bytes.HasPrefix(c.key, prefix); c.advance(nil) {
		s, err := decode(c.value)
		if err != nil {
			return err
		}
		if more, err := fn(s); err != nil || !more {
			return err
		}
	}
	return c.err
}

func (c *historyCursor) open(from, end []byte) {
	c.close()
	c.end = end
	c.next, c.stop = iter.Pull2(func(yield func(key, value []byte) bool) {
		c.err = c.r.WalkLive(from, end, 0, func(key, value []byte) (storage.Visit, error) {
			more := yield(key, value)
			return storage.Visit{To: c.to, Stop: !more}, nil
		})
	})
	c.advance(nil)
}

func (c *historyCursor) advance(to []byte) {
	c.to = to
	c.key, c.value, _ = c.next()
}

func (c *historyCursor) close() {
	if c.stop != nil {
		c.stop()
	}
}
