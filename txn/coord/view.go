package coord

import (
	"context"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// view is the mvcc.View of a transaction for one operation.
type view struct {
	t   *tx
	ctx context.Context
	now op.Timestamp
	// blind is set if the operation does not use the values that it reads.
	blind bool
}

// Now returns the operation's timestamp, which is the token of a lock that it acquires. Expiry is
// evaluated at the snapshot timestamp.
func (v view) Now() op.Timestamp { return v.now }

func (v view) Version() op.ClusterVersion { return v.t.rules }

func (v view) Get(id op.Name) (mvcc.Record, bool, error) {
	if id.Space == op.SpacePage {
		return v.getPage(id)
	}
	n, err := v.t.touch(v.ctx, id)
	if err != nil {
		return mvcc.Record{}, false, err
	}
	if n.written && !n.changed() {
		v.t.set.expireAt(n.next.ExpireAt) // The version of an earlier step must be live for this one.
	}
	if n.written {
		if n.next.Deleted {
			return mvcc.Record{Rev: n.next.Rev}, false, nil
		}
		r := n.next
		r.Editable = r.Editable && n.undoable // The value of an earlier step may be restored or committed.
		return r, true, nil
	}
	if n.record.OmittedBytes > 0 && !v.blind {
		r, err := v.t.reload(v.ctx, n)
		return r, err == nil, err
	}
	return n.record, n.seen.Live, nil
}

// Peek implements mvcc.Peeker.
func (v view) Peek(id op.Name) (mvcc.Record, bool, error) {
	if v.t.set.find(id) != nil {
		return v.Get(id)
	}
	if v.t.leader != nil {
		r, _, err := v.t.leader.readCurrent(v.ctx, id, 0)
		return r, r.LiveAt(v.now), err
	}
	p, ok := v.t.set.prefetched[keyOf(id)]
	res, err := p.out.Result, p.out.Err
	usable := v.t.steps != nil || v.t.interactive && err == nil
	if !ok || !usable || res.Status != op.OK {
		res, err = v.t.readRange(v.ctx, &op.Version{Name: id, Full: true})
	}
	return mvcc.Record{TS: res.TS, Rev: res.Rev, Type: res.Key().Type, Value: res.Value}, res.Found, err
}

func (v view) Put(id op.Name, r mvcc.Record) (mvcc.Record, error) {
	if id.Space == op.SpacePage {
		return r, v.writePage(id, r)
	}
	n, err := v.t.touch(v.ctx, id)
	if err != nil {
		return mvcc.Record{}, err
	}
	r.TS, r.Rev, r.Deleted = v.t.start, n.base().Rev+1, false
	return r, v.t.set.write(n, r)
}

func (v view) PutExpiry(id op.Name, at op.Timestamp) error {
	r, live, err := v.Get(id)
	if err != nil || !live {
		return err
	}
	n, err := v.t.touch(v.ctx, id)
	if err != nil {
		return err
	}
	r.TS, r.ExpireAt = v.t.start, at
	return v.t.set.write(n, r)
}

func (v view) Delete(id op.Name) (uint64, error) { return v.delete(id, nil) }

// DeleteWithValue implements mvcc.Annotator.
func (v view) DeleteWithValue(id op.Name, value []byte) error {
	_, err := v.delete(id, value)
	return err
}

// Pending implements mvcc.Annotator.
func (v view) Pending(id op.Name) mvcc.Record {
	n := v.t.set.find(id)
	if n == nil || !n.changed() {
		return mvcc.Record{}
	}
	return n.next
}

func (v view) delete(id op.Name, value []byte) (uint64, error) {
	if id.Space == op.SpacePage {
		return 0, v.writePage(id, mvcc.Record{Deleted: true})
	}
	n, err := v.t.touch(v.ctx, id)
	if err != nil {
		return 0, err
	}
	if n.written && n.sealed == nil && n.seen.TS == 0 && id.Space != op.SpaceKey {
		v.t.set.unwrite(n)
		return 0, nil
	}
	next := mvcc.Record{TS: v.t.start, Rev: n.base().Rev + 1, Deleted: true, Type: n.base().Type, Value: value}
	return next.Rev, v.t.set.write(n, next)
}
