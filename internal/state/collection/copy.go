package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The dump of a collection is formatDump, the length-prefixed key and the head. It refers to the
// pages, so only the transaction that has made it can restore it. The dump of any other value is that
// value.
const formatDump = 3

// The copy of a large collection does not pass through the transaction's working set. Restore stages
// its pages: it writes them at once under a generation that no head refers to yet, and the
// transaction commits only the head. A staged generation is stagedFlag plus a fresh timestamp, so no
// other copy or collection uses it. Sweep spares it for StagedLifetimeMilli from that timestamp, and the
// transaction must commit within that time.
const (
	StagedLifetimeMilli = 30 * 60 * 1000
	stagedFlag          = 1 << 55
	// stagedBytesMin is the size from which a collection is staged.
	stagedBytesMin = 256 << 10
	// stageBytesMax limits one op.StagePages, in which a page counts as its content, its rows' keys
	// and stagedPageBytes.
	stageBytesMax   = 1 << 20
	stagedPageBytes = 1 << 10
)

// StagedAt returns the timestamp at which the copy into a page's generation began, or 0 if it was not
// staged. sub is the page's Name.Sub.
func StagedAt(sub []byte) op.Timestamp {
	if len(sub) < generationBytes || binary.BigEndian.Uint64(sub)&stagedFlag == 0 {
		return 0
	}
	return op.Timestamp(binary.BigEndian.Uint64(sub) &^ stagedFlag)
}

// StagedPrefix returns the prefix of sub that all pages of its generation share, if a transaction may
// still commit a head that refers to them. Otherwise it returns nil.
func StagedPrefix(sub []byte, now op.Timestamp) []byte {
	began := StagedAt(sub)
	if began == 0 || now > began.Add(StagedLifetimeMilli) {
		return nil
	}
	return sub[:generationBytes]
}

// stages reports whether a view stages the copy of a collection.
func stages(v mvcc.View, t op.Type, head []byte) bool {
	_, remote := v.(Remote)
	return remote && v.Version() >= op.V3 && Size(t, head) >= stagedBytesMin
}

// Dump reads a key for Restore.
func Dump(v mvcc.View, o *op.Dump) (op.Result, error) {
	rec, found, err := v.Get(op.Key(o.Key))
	if err != nil || !found {
		return op.Result{}, err
	}
	res := op.Result{Found: true, ExpireAt: rec.ExpireAt}
	res.SetKey(op.KeyResult{Type: rec.Type})
	switch {
	case !IsHead(rec.Type, rec.Value):
		res.Value = bytes.Clone(rec.Value)
	case uint64(Size(rec.Type, rec.Value)) > o.MaxBytes && !stages(v, rec.Type, rec.Value):
		return op.Result{Status: op.ReadLimit}, nil
	default:
		res.Value = append(codec.AppendBytes([]byte{formatDump}, o.Key), rec.Value...)
	}
	return res, nil
}

// Restore copies the pages of a dump to a new generation of a key. put must write the key's record,
// or report with Done that it did not. The dumped collection may have been deleted since, but not
// changed.
func Restore(v mvcc.View, o *op.PutRaw, put func(mvcc.View, *op.PutRaw) (op.Result, error)) (op.Result, error) {
	if !o.Type.IsCollection() || len(o.Value) == 0 || o.Value[0] != formatDump {
		return put(v, o)
	}
	d := codec.NewDecoder(o.Value[1:])
	key, stored := d.Bytes(), d.Rest()
	h, err := decodeHead(stored)
	if err != nil {
		return op.Result{}, fmt.Errorf("the dump for key %q: %w", o.Key, err)
	}
	return catchPageError(func() op.Result {
		source := open(v, key, o.Type, stored)
		source.pages.readRoom = math.MaxInt
		c := copier{from: &source.pages, to: newPager(v, o.Key)}
		c.begin(stages(v, o.Type, stored))
		h.generation = c.to.generation
		record := *o
		record.Value = h.encode()
		res, err := put(v, &record)
		check(err)
		if !res.Done {
			return res
		}
		for i := range source.trees {
			c.copyBelow(source.trees[i].root)
		}
		c.flush()
		c.to.retain() // drops the buffered pages of the value that was replaced
		return res
	})
}

// copier copies the pages of a collection, under the same numbers.
type copier struct {
	from  *pager
	to    pager
	stage *op.StagePages // the pages that are not sent yet; nil unless the copy is staged
	bytes int            // size of stage
}

// begin starts the new generation.
func (c *copier) begin(staged bool) {
	if !staged {
		c.to.restart()
		return
	}
	began, err := c.to.remote.BeginStagedCopy()
	check(err)
	c.to.generation = stagedFlag | uint64(began)
	c.stage = &op.StagePages{Key: c.to.key}
}

// copyBelow copies all pages that can be reached from a node.
func (c *copier) copyBelow(n *node) {
	c.from.prefetch(n)
	for i, it := range n.items {
		for _, t := range [...]text{it.key(), it.value()} {
			if t.page != 0 {
				c.write(t.page, c.from.load(t))
			}
		}
		if n.height == 0 {
			continue
		}
		child := c.from.child(n, i)
		if child.dirty {
			c.write(it.child(), child.encode())
		} else {
			content, _ := c.from.read(it.child()) // without the trim, which the parent's copy has
			c.write(it.child(), content)
		}
		c.copyBelow(child)
		c.from.forget(it.child())
	}
}

func (c *copier) write(page uint64, content []byte) {
	if c.stage == nil {
		c.to.write(page, content)
		return
	}
	size := len(content) + 10*len(c.to.key) + stagedPageBytes
	if c.bytes+size > stageBytesMax {
		c.flush()
	}
	c.stage.Pages = append(c.stage.Pages, op.Field{Name: c.to.name(page).Sub, Value: content})
	c.bytes += size
}

// flush sends the pages that wait to be staged.
func (c *copier) flush() {
	if c.bytes > 0 {
		check(c.to.remote.Stage(c.stage))
		c.stage, c.bytes = &op.StagePages{Key: c.to.key}, 0
	}
}

// Stage writes staged pages.
func Stage(v mvcc.View, o *op.StagePages) (op.Result, error) {
	for _, page := range o.Pages {
		name := op.Name{Space: op.SpacePage, Key: o.Key, Sub: page.Name}
		if _, err := v.Put(name, mvcc.Record{Type: op.TypeString, Value: page.Value}); err != nil {
			return op.Result{}, err
		}
	}
	return op.Result{Done: true, TS: v.Now()}, nil
}
