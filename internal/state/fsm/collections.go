package fsm

import (
	"errors"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/internal/state/keys"
	"kahuna/mvcc"
)

// runOnAnyType runs the operations on a key that must know about pages, whatever its type. handled
// is false for any other operation.
func runOnAnyType(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	switch o := o.(type) {
	case *op.GetRaw:
		if !o.Values || o.AtRev > 0 {
			return op.Result{}, false, nil
		}
		res, err = keys.GetRaw(v, o)
		if err == nil {
			err = flattenResult(v, o.Key, &res, int(o.FlatBytesMax))
		}
	case *op.Dump:
		res, err = collection.Dump(v, o)
	case *op.Restore:
		res, err = collection.Restore(v, &o.PutRaw, keys.PutRaw)
	case *op.StagePages:
		res, err = collection.Stage(v, o)
	case *op.SweepPages:
		res, err = collection.Sweep(v, o)
	default:
		return op.Result{}, false, nil
	}
	return res, true, err
}

// flattenResult replaces the head of a collection in the result of GetRaw. bytesMax is
// op.GetRaw.FlatBytesMax.
func flattenResult(v mvcc.View, key []byte, res *op.Result, bytesMax int) (err error) {
	t := res.Key().Type
	size := collection.Size(t, res.Value)
	if t.IsCollection() && (size > collection.FlatBytesMax || bytesMax > 0 && size > bytesMax) {
		res.SetKey(op.KeyResult{Type: t, Lease: res.Key().Lease, OmittedBytes: int64(size)})
	}
	if bytesMax > 0 && res.Key().OmittedBytes > 0 {
		res.Value = nil
		return nil
	}
	res.Value, err = collection.Flatten(v, key, t, res.Value)
	return err
}

// oversized reports whether a Paged operation that returned res and err must run in a transaction,
// because it reads or returns too much.
func oversized(rules op.ClusterVersion, o op.Op, res *op.Result, err error) bool {
	return rules >= op.V2 && op.Is(o, op.Paged) &&
		(errors.Is(err, mvcc.ErrNoRoom) || err == nil && op.ResultSize(res) > ResultBytesMax)
}

// oversized also reports whether the writes in a.work exceed an empty entry.
func (a *applier) oversized(o op.Op, res *op.Result, err error) bool {
	if err == nil && op.Is(o, op.Paged) && a.work.Bytes() > EntryWriteBytesMax {
		err = mvcc.ErrNoRoom
	}
	return oversized(a.next.Version, o, res, err)
}

// flattener replaces the heads of collections in the result of a read by their whole values. A
// value is Lost if it is too large or its pages may have been collected.
type flattener struct {
	r     mvcc.Reader
	at    op.Timestamp
	safe  op.Timestamp
	bytes int // size of the items so far
}

// flattenVersions applies a flattener to the result of an operation that lists keys or versions.
func flattenVersions(r mvcc.Reader, at, safe op.Timestamp, o op.Op, res op.Result) (_ op.Result, err error) {
	f := flattener{r: r, at: at, safe: safe}
	switch o := o.(type) {
	case *op.GetRaw:
		if o.AtRev > 0 && o.Values {
			err = f.revision(o.Key, &res)
		}
	case *op.Scan:
		if o.Values && o.Space == op.SpaceKey {
			err = f.scan(o, &res)
		}
	default:
		if o.Target().Space == op.SpaceKey && op.Is(o, op.Standalone) {
			err = f.history(o.Target().Key, &res)
		}
	}
	return res, err
}

// view returns a view that shows the pages of a version, or nil if they may have been collected.
// It reads at the last timestamp at which the version was visible, and not at the version's own,
// because a restore writes the pages after the head.
func (f *flattener) view(key []byte, ts, expireAt op.Timestamp) (mvcc.View, error) {
	replaced, err := mvcc.ReplacedAt(f.r, op.Key(key), ts)
	if err != nil {
		return nil, err
	}
	at := f.at
	for _, end := range [...]op.Timestamp{replaced, expireAt} {
		if end > 0 && (at == mvcc.Latest || end <= at) {
			at = max(end-1, ts)
		}
	}
	if at != mvcc.Latest && at < f.safe {
		return nil, nil
	}
	return mvcc.NewAt(f.r, at), nil
}

func (f *flattener) item(key []byte, it *op.Item) (err error) {
	t := it.Type
	if collection.IsHead(t, it.Value) {
		var v mvcc.View = mvcc.NewAt(f.r, f.at)
		if collection.HasPages(t, it.Value) {
			if v, err = f.view(key, it.TS, it.ExpireAt); err != nil {
				return err
			}
		}
		head := it.Value
		if it.Value = nil; v != nil {
			it.Value, err = collection.Flatten(v, key, t, head)
		}
		it.Lost = it.Value == nil
	}
	f.bytes += itemBytes(it)
	return err
}

func (f *flattener) revision(key []byte, res *op.Result) error {
	t := res.Key().Type
	if !collection.HasPages(t, res.Value) {
		return flattenResult(mvcc.NewAt(f.r, f.at), key, res, 0)
	}
	v, err := f.view(key, res.TS, res.ExpireAt)
	if err != nil || v == nil {
		*res = op.Result{Status: op.Collected}
		return err
	}
	return flattenResult(v, key, res, 0)
}

func (f *flattener) history(key []byte, res *op.Result) error {
	for i := range res.Items {
		if err := f.item(key, &res.Items[i]); err != nil {
			return err
		}
		if f.bytes > ResultBytesMax {
			*res = op.Result{Status: op.TooLarge}
			break
		}
	}
	return nil
}

// scan ends the page early if the whole values fill it.
func (f *flattener) scan(o *op.Scan, res *op.Result) error {
	for i := range res.Items {
		if o.MaxBytes > 0 && f.bytes >= int(o.MaxBytes) {
			res.Next = &op.Position{Slot: op.Slot(res.Items[i].Key), Name: res.Items[i].Key}
			if o.ByName {
				res.Next = &op.Position{Name: res.Items[i-1].Key}
			}
			res.Items = res.Items[:i]
			break
		}
		if err := f.item(res.Items[i].Key, &res.Items[i]); err != nil {
			return err
		}
	}
	return nil
}
