package commands

import (
	"context"
	"fmt"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/datatypes"
	"kahuna/mvcc"
)

// applyV1 runs an operation on a hash or list at cluster version 1, where the state machine does not
// know it. It reads the whole value, runs the operation's rule on it, and writes the new value back
// in a transaction.
func (c *call) applyV1(ctx context.Context, o op.Op) (res *op.Result, err error) {
	if o.ReadOnly() {
		return c.rewriteValue(ctx, o)
	}
	err = c.transact(ctx, func(tx *call) error {
		if res, err = tx.rewriteValue(ctx, o); err == nil {
			tx.announce(o, res)
		}
		return err
	})
	return res, err
}

func (c *call) rewriteValue(ctx context.Context, o op.Op) (*op.Result, error) {
	key := o.Target().Key
	old, err := c.one(ctx, &op.GetRaw{Key: key, Values: true})
	if err != nil {
		return nil, err
	}
	v := &valueView{record: mvcc.Record{Type: mvcc.Type(old.Int), Value: old.Value, ExpireAt: old.ExpireAt}, live: old.Found}
	if old.Found && v.record.Type.IsCollection() && len(old.Value) == 0 { // too large to have been written at version 1
		return nil, fmt.Errorf("%w: the cluster is being upgraded", router.ErrTryAgain)
	}
	res, _, err := datatypes.Run(v, o)
	switch {
	case err != nil:
		return nil, corruptValue(err)
	case res.Status != op.OK:
		return nil, c.s.h.limits.statusError(res.Status, o)
	case !res.Done:
	case !v.live:
		_, err = c.one(ctx, &op.Delete{Key: key})
	case len(v.record.Value) > max(len(old.Value), c.s.h.limits.ValueBytes):
		return nil, c.s.h.limits.statusError(op.TooLarge, o)
	default:
		put := &op.PutRaw{Key: key, Type: byte(v.record.Type), Value: v.record.Value}
		if old.ExpireAt != 0 {
			put.Expiry = op.Expiry{Mode: op.ExpiryAt, Milli: old.ExpireAt.UnixMilli()}
		}
		_, err = c.one(ctx, put)
	}
	return &res, err
}

// valueView is an mvcc.View of a single key at cluster version 1.
type valueView struct {
	record mvcc.Record
	live   bool
}

func (*valueView) Now() op.Timestamp                        { return 0 }
func (*valueView) Version() op.ClusterVersion               { return op.V1 }
func (*valueView) PutExpiry(op.Name, op.Timestamp) error    { return nil }
func (v *valueView) Get(op.Name) (mvcc.Record, bool, error) { return v.record, v.live, nil }

func (v *valueView) Put(_ op.Name, r mvcc.Record) (mvcc.Record, error) {
	v.record, v.live = r, true
	return r, nil
}

func (v *valueView) Delete(op.Name) (uint64, error) {
	v.record, v.live = mvcc.Record{}, false
	return 0, nil
}
