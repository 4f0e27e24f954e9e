package coord

import (
	"context"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/txn/commit"
)

// valueCache tracks the values that a transaction has read. They can be read from the snapshot
// again, so they are evicted when memory is short and do not count against the transaction's limit.
// Otherwise a DEL of large values would succeed only on layouts where it needs no snapshot.
type valueCache struct {
	names []*name // those whose record has a value
	bytes int
}

func (c *valueCache) add(n *name) {
	if len(n.record.Value) > 0 {
		c.names, c.bytes = append(c.names, n), c.bytes+len(n.record.Value)
	}
}

// trim evicts all values if they need more than room.
func (c *valueCache) trim(room int) {
	if c.bytes <= room {
		return
	}
	for _, n := range c.names {
		n.record.Value, n.evicted = nil, true
	}
	*c = valueCache{}
}

// reload returns the record of a name whose value was evicted.
func (t *tx) reload(ctx context.Context, n *name) (mvcc.Record, error) {
	res, err := t.read(ctx, &op.Version{Name: n.id, Full: true})
	if err != nil {
		return mvcc.Record{}, err
	}
	if !res.Found || res.TS != n.seen.TS {
		return mvcc.Record{}, commit.Conflict(commit.Changed, n.id) // a newer version has replaced a NOREV one
	}
	n.record.Value, n.evicted = res.Value, false
	r := n.record
	t.set.cache.add(n)
	t.set.cache.trim(t.c.o.WorkingBytesMax - t.set.bytes)
	return r, nil
}

// ignoresValue reports whether an operation works without the current value of its key.
func ignoresValue(o op.Op) bool {
	switch o := o.(type) {
	case *op.Set:
		return o.Cond == op.Always && !o.WantOld
	case *op.Delete:
		return o.Cond == op.Always && !o.WantOld
	case *op.LeaseAttached, *op.LeaseRelease:
		return o.Target().Space == op.SpaceKey
	case *op.GetRaw:
		return !o.Values
	}
	return false
}
