package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The dump of a collection is formatDump, the length-prefixed head, and the number and
// length-prefixed content of each page. It is never stored. The dump of any other value is that
// value.
const formatDump = 3

// Dump reads a key with all its pages.
func Dump(v mvcc.View, o *op.Dump) (op.Result, error) {
	rec, found, err := v.Get(op.Key(o.Key))
	if err != nil || !found {
		return op.Result{}, err
	}
	res := op.Result{Found: true, ExpireAt: rec.ExpireAt}
	res.SetKey(op.KeyResult{Type: rec.Type})
	if !IsHead(rec.Type, rec.Value) {
		res.Value = bytes.Clone(rec.Value)
		return res, nil
	}
	if uint64(Size(rec.Type, rec.Value)) > o.MaxBytes {
		return op.Result{Status: op.ReadLimit}, nil
	}
	return guarded(func() op.Result {
		c := open(v, o.Key, rec.Type, rec.Value)
		res.Value = codec.AppendBytes([]byte{formatDump}, rec.Value)
		for i := range c.trees {
			res.Value = c.pages.appendBelow(res.Value, c.trees[i].root)
		}
		return res
	})
}

// appendBelow appends all pages that can be reached from a node.
func (p *pager) appendBelow(b []byte, n *node) []byte {
	p.prefetch(n)
	for i, it := range n.items {
		for _, t := range [...]text{it.key(), it.value()} {
			if t.page != 0 {
				b = codec.AppendBytes(binary.AppendUvarint(b, t.page), p.load(t))
			}
		}
		if n.height > 0 {
			child := p.child(n, i)
			b = p.appendBelow(codec.AppendBytes(binary.AppendUvarint(b, it.child()), child.encode()), child)
			p.forget(it.child())
		}
	}
	return b
}

// Restore writes the pages of a dump under a new generation of a key. put must write the key's
// record, or report with Done that it did not.
func Restore(v mvcc.View, o *op.PutRaw, put func(mvcc.View, *op.PutRaw) (op.Result, error)) (op.Result, error) {
	if !o.Type.IsCollection() || len(o.Value) == 0 || o.Value[0] != formatDump {
		return put(v, o)
	}
	d := codec.NewDecoder(o.Value[1:])
	h, err := decodeHead(d.Bytes())
	if err != nil {
		return op.Result{}, err
	}
	p := newPager(v, o.Key)
	p.restart()
	h.generation = p.generation
	record := *o
	record.Value = h.encode()
	res, err := put(v, &record)
	if err != nil || !res.Done {
		return res, err
	}
	return guarded(func() op.Result {
		for d.More() {
			page, content := d.Uint(), d.Bytes()
			if d.Bad() {
				check(fmt.Errorf("%w: the dump for key %q cannot be decoded", ErrDamaged, o.Key))
			}
			p.write(page, content)
		}
		return res
	})
}
