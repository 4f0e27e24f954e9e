package coord

import (
	"context"
	"errors"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// oneEntryNames is the most names that a single-entry transaction may touch. It keeps large read
// sets out of the log.
const oneEntryNames = 4096

// inOneEntry converts a transaction on keys of one partition to a Multi that watches every touched
// key and writes the new values. That needs no intents and no record. ok is false if the
// transaction does not qualify. One that has turns does not: the Multi would wait behind them.
func (t *tx) inOneEntry() (m *op.Multi, ok bool) {
	if !t.c.o.SingleEntry || t.inTurn || len(t.scans) > 0 || len(t.order) == 0 || len(t.order) > oneEntryNames {
		return nil, false
	}
	m = &op.Multi{}
	primary := t.c.router.Partition(t.order[0].id)
	for _, n := range t.order {
		if n.id.Space != op.SpaceKey || len(n.id.Sub) > 0 || t.c.router.Partition(n.id) != primary {
			return nil, false
		}
		m.Watches = append(m.Watches, n.seen)
		if !n.written {
			continue
		}
		// The client was given a revision for a new key. Consume it even if the key is
		// deleted again, or has expired when the entry is applied.
		if !n.seen.Live && (n.next.Deleted || n.next.ExpireAt > 0) {
			m.Ops = append(m.Ops, &op.Set{Key: n.id.Key})
		}
		m.Ops = append(m.Ops, n.operation())
		if t.rules >= op.V3 {
			m.Ops = append(m.Ops, &op.SetEvents{Key: n.id.Key, Events: n.events})
		}
	}
	return m, len(m.Ops) > 0 && op.Size(m) <= t.c.o.BytesMax
}

// operation returns the operation that writes the name's new version, provided that the name is
// unchanged.
func (n *name) operation() op.Op {
	until := op.Expiry{Mode: op.ExpiryClear}
	if n.next.ExpireAt > 0 {
		until = op.Expiry{Mode: op.ExpiryAt, Milli: n.next.ExpireAt.UnixMilli()}
	}
	switch {
	case n.next.Deleted:
		return &op.Delete{Key: n.id.Key}
	case n.next.Rev == n.record.Rev:
		return &op.Expire{Key: n.id.Key, Expiry: until}
	case n.next.Type != mvcc.TypeString:
		return &op.PutRaw{Key: n.id.Key, Type: byte(n.next.Type), Value: n.next.Value, NoRev: n.next.NoRev, Expiry: until}
	}
	return &op.Set{Key: n.id.Key, Value: n.next.Value, NoRev: n.next.NoRev, Expiry: until, Lease: n.next.Lease}
}

// end commits the transaction, in one log entry if possible.
func (t *tx) end(ctx context.Context) error {
	m, ok := t.inOneEntry()
	if !ok {
		_, err := t.commit(ctx)
		return err
	}
	swept, err := t.deleteExpired(ctx, true)
	if err != nil {
		return err
	}
	for i := 0; swept > 0 && i < len(t.order); i++ {
		m.Watches[i] = t.order[i].seen
	}
	_, done, err := t.c.single(ctx, m.Ops, m.Watches)
	if errors.Is(err, router.ErrParted) || errors.Is(err, errTooLarge) {
		_, err = t.commit(ctx)
		return err
	}
	if err == nil && !done {
		err = ErrConflict
	}
	return err
}
