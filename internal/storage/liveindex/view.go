package liveindex

import (
	"bytes"
	"iter"

	"github.com/tidwall/btree"

	"kahuna/internal/base/codec"
)

// View is an immutable state of an Index. It is safe for concurrent use.
type View []*keySet

// Ranges yields each prefix with its frontier.
func (v View) Ranges() iter.Seq2[[]byte, []byte] {
	return func(yield func(lo, hi []byte) bool) {
		for _, s := range v {
			if !yield(s.prefix, s.frontier) {
				return
			}
		}
	}
}

// Cursor returns a cursor for a forward scan from a key, or nil if the view does not cover that key.
func (v View) Cursor(from []byte) *Cursor {
	for _, s := range v {
		if bytes.HasPrefix(from, s.prefix) && bytes.Compare(from, s.frontier) < 0 {
			c := &Cursor{it: s.keys.Iter(), frontier: s.frontier}
			c.valid = c.it.Seek(from)
			return c
		}
	}
	return nil
}

// Cursor moves forward over the keys of one prefix.
type Cursor struct {
	it       btree.IterG[[]byte]
	valid    bool
	frontier []byte
}

// Seek returns the first key at or after from that may be live. from must not decrease between calls. If known is false,
// the key is at or beyond the frontier.
func (c *Cursor) Seek(from []byte) (key []byte, known bool) {
	if c.precedes(from) {
		c.valid = c.it.Next()
	}
	if c.precedes(from) {
		c.valid = c.it.Seek(from)
	}
	switch {
	case c.valid:
		return c.it.Item(), true
	case bytes.Compare(from, c.frontier) < 0:
		return c.frontier, false
	}
	return from, false
}

func (c *Cursor) precedes(key []byte) bool { return c.valid && bytes.Compare(c.it.Item(), key) < 0 }

// Append appends [prefix][frontier][number of keys][key]... for each prefix.
func (v View) Append(b []byte) []byte {
	for _, s := range v {
		b = codec.AppendBytes(codec.AppendBytes(b, s.prefix), s.frontier)
		b = codec.AppendUint(b, uint64(s.keys.Len()))
		for key := range s.keys.Scan {
			b = codec.AppendBytes(b, key)
		}
	}
	return b
}

// Load fills a new index from the result of View.Append. If it returns false, the index must be discarded.
func (x *Index) Load(encoded []byte) bool {
	d := codec.NewDecoder(encoded)
	for _, p := range x.parts {
		if !bytes.Equal(d.Bytes(), p.prefix) {
			return false
		}
		p.frontier = bytes.Clone(d.Bytes())
		x.noteChange(p, 0)
		for range d.Len() {
			x.Set(d.Bytes(), true)
		}
	}
	return d.End() == nil
}
