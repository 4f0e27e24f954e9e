// Package liveindex keeps the live keys under a few prefixes of a store in memory, so that a scan can seek from one
// to the next, however many deleted keys lie between them.
//
// Invariant: for each prefix, the index has exactly the live keys below the prefix's *frontier*. It knows nothing about
// the keys from there on. The frontier of a new index is the prefix itself, and each Extension raises it. An index that
// exceeds its memory lowers the frontier of the prefix that uses the most.
package liveindex

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tidwall/btree"
)

const (
	// keyOverhead is the memory that a key takes in addition to its bytes, if the tree's nodes are half full.
	keyOverhead = 64
	// degree is small, because the first change after a View copies one node on each level.
	degree = 8
)

// Index is the mutable index. It is not safe for concurrent use.
type Index struct {
	parts    []*part
	bytes    int
	bytesMax int
	changes  uint64
	// view is the last result of View, or nil after a change.
	view View
}

// keySet has the live keys in [prefix, frontier).
type keySet struct {
	prefix, frontier []byte
	keys             *btree.BTreeG[[]byte]
}

// part is the state of one prefix.
type part struct {
	keySet
	end   []byte // the first key after those with the prefix
	bytes int
	// frozen is an immutable copy of keySet, or nil after a change.
	frozen *keySet
	// written has the states of the keys beyond the frontier that were set during an Extension. It is nil without one.
	written map[string]bool
}

// New returns an index that knows nothing yet. No prefix may start with another, or end with the byte 0xFF.
// Extensions take the prefixes in the given order.
func New(bytesMax int, prefixes ...[]byte) *Index {
	x := &Index{bytesMax: bytesMax}
	less := func(a, b []byte) bool { return bytes.Compare(a, b) < 0 }
	for _, prefix := range prefixes {
		end := bytes.Clone(prefix)
		end[len(end)-1]++
		keys := btree.NewBTreeGOptions(less, btree.Options{Degree: degree, NoLocks: true})
		x.parts = append(x.parts, &part{keySet: keySet{prefix, prefix, keys}, end: end})
	}
	return x
}

// Bytes returns the memory of the index.
func (x *Index) Bytes() int { return x.bytes }

// Changes returns a number that grows with each change, by about the bytes that have changed.
func (x *Index) Changes() uint64 { return x.changes }

// Set records whether a key is live. It ignores a key with another prefix.
func (x *Index) Set(key []byte, live bool) {
	i := slices.IndexFunc(x.parts, func(p *part) bool { return bytes.HasPrefix(key, p.prefix) })
	if i < 0 {
		return
	}
	p := x.parts[i]
	switch {
	case bytes.Compare(key, p.frontier) >= 0:
		if p.written != nil {
			p.written[string(key)] = live
		}
	case live:
		x.add(p, key)
	default:
		x.remove(p, key)
	}
}

func (x *Index) add(p *part, key []byte) {
	if _, known := p.keys.Get(key); known {
		return
	}
	p.keys.Set(bytes.Clone(key))
	x.noteChange(p, len(key)+keyOverhead)
	for x.bytes > x.bytesMax {
		largest := slices.MaxFunc(x.parts, func(a, b *part) int { return cmp.Compare(a.bytes, b.bytes) })
		largest.frontier, _ = largest.keys.Max()
		x.remove(largest, largest.frontier)
	}
}

func (x *Index) remove(p *part, key []byte) {
	if _, known := p.keys.Delete(key); known {
		x.noteChange(p, -len(key)-keyOverhead)
	}
}

func (x *Index) noteChange(p *part, grown int) {
	p.bytes += grown
	x.bytes += grown
	x.changes += uint64(max(grown, -grown, 1))
	p.frozen, x.view = nil, nil
}

// Clear removes all keys and keeps the frontiers. The caller must set the live keys again.
func (x *Index) Clear() {
	for _, p := range x.parts {
		p.keys.Clear()
		x.noteChange(p, -p.bytes)
	}
}

// View returns the present state, which later changes do not affect.
func (x *Index) View() View {
	if x.view == nil {
		x.view = make(View, len(x.parts))
		for i, p := range x.parts {
			if p.frozen == nil {
				p.frozen = &keySet{p.prefix, p.frontier, p.keys.Copy()}
			}
			x.view[i] = p.frozen
		}
	}
	return x.view
}
