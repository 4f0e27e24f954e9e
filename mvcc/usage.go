package mvcc

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// A page of Usage ends at the next slot once it has this many rows or bytes of names, and within a slot at twice as many.
const (
	usageRows      = 20_000
	usageNameBytes = 512 << 10
)

// Usage returns one page of an op.Usage. It reads no chunks and ignores intents.
func Usage(r Reader, o *op.Usage) (res op.Result, err error) {
	kind, parse := storage.KindCurrent, storage.ParseCurrent
	if o.Old {
		kind, parse = storage.KindHistory, func(key []byte) (op.Name, error) {
			n, _, err := storage.ParseHistory(key)
			return n, err
		}
	}
	names := rangeWalk{s: &op.ScannedRange{Space: o.Space, Prefix: o.Prefix}}
	lo, hi := storage.Bounds(kind, o.Space, o.From, o.To)
	var rows, nameBytes int
	var slot uint16
	err = r.WalkLive(append(lo, o.Suffix...), hi, 0, func(key, value []byte) (storage.Visit, error) {
		n, err := parse(key)
		if err != nil {
			return storage.Visit{}, err
		}
		full := max(rows/usageRows, nameBytes/usageNameBytes)
		switch {
		case full >= 1 && n.Slot() != slot:
			res.Next = &op.Position{Slot: n.Slot()}
			return storage.Visit{Stop: true}, nil
		case full >= 2:
			res.Next = positionOf(n.Clone())
			start, _ := storage.Bounds(kind, o.Space, *res.Next, op.Position{})
			res.Value = bytes.Clone(key[len(start):])
			return storage.Visit{Stop: true}, nil
		}
		rows++
		slot = n.Slot()
		if !InRange(names.s, n) {
			next := names.after(n)
			to, _ := storage.Bounds(kind, o.Space, next, op.Position{})
			return storage.Visit{To: to, Stop: next.Slot >= op.Slots}, nil
		}
		if last := len(res.Items) - 1; last < 0 || !bytes.Equal(res.Items[last].Key, n.Key) {
			res.Items = append(res.Items, op.Item{Key: bytes.Clone(n.Key)}, op.Item{Key: bytes.Clone(n.Key), Deleted: true})
			nameBytes += 2 * len(n.Key)
		}
		return storage.Visit{}, addUsage(r, o, n, key, value, res.Items[len(res.Items)-2:])
	})
	return res, err
}

// addUsage adds the size of a row to the first of a key's two items if the row is live, and otherwise to the second.
func addUsage(r Reader, o *op.Usage, n op.Name, key, value []byte, items []op.Item) error {
	s, err := decode(value)
	if err != nil {
		return err
	}
	live := !o.Old && s.present(o.Now) && s.liveAt(o.Now)
	if live && n.Space == op.SpacePage && items[0].Rev == 0 { // The pages of a deleted collection stay until they are swept.
		var head stored
		head, _, err = load(r, op.Key(n.Key))
		live = head.present(o.Now) && head.liveAt(o.Now) && head.Type.IsCollection()
	}
	item := &items[1]
	if live {
		item = &items[0]
	}
	item.Rev += uint64(len(key)+len(value)) + s.chunks
	return err
}
