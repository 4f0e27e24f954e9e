package fsm

import (
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/locks"
	"kahuna/mvcc"
)

// changeItems converts the versions of a page of changes to the items of its result.
type changeItems struct {
	flattener
	o     *op.Changes
	items []op.Item
}

// fill adds the versions, which are in order. It ends the page early if the whole values fill it, but not
// within a timestamp. It returns the timestamp up to which the page is then complete.
func (c *changeItems) fill(versions []mvcc.Version, upTo op.Timestamp) (_ op.Timestamp, err error) {
	c.items = make([]op.Item, 0, len(versions))
	for i := range versions {
		v := &versions[i]
		if c.o.MaxBytes > 0 && c.bytes >= int(c.o.MaxBytes) && v.TS != versions[i-1].TS {
			upTo = versions[i-1].TS
			break
		}
		if deletion, ok := v.ImpliedDeletion(); ok {
			if err := c.add(&deletion); err != nil {
				return 0, err
			}
		}
		if err := c.add(v); err != nil {
			return 0, err
		}
	}
	if c.o.Space == op.SpaceLock {
		err = publicLocks(c.r, c.items)
	}
	return upTo, err
}

func (c *changeItems) add(v *mvcc.Version) (err error) {
	it := op.Item{Key: v.Name.Key, Rev: v.Rev, TS: v.TS, ExpireAt: v.ExpireAt, Deleted: v.Deleted, Type: ItemType(v.Type)}
	c.bytes += len(it.Key)
	if !v.Deleted {
		it.Value, it.Lost, err = c.value(v)
	}
	if err == nil && c.o.Meta {
		it.Meta, err = c.meta(v)
	}
	c.items = append(c.items, it)
	return err
}

// value returns the whole value of a version that is not a tombstone. It omits that of a collection if
// the page would exceed ResultBytesMax.
func (c *changeItems) value(v *mvcc.Version) (value []byte, lost bool, err error) {
	if c.o.KeysOnly || v.Lost() {
		return nil, true, nil
	}
	if err := v.Fetch(c.r); err != nil {
		return nil, false, err
	}
	it := op.Item{Value: v.Value, TS: v.TS, ExpireAt: v.VisibleUntil(), Type: ItemType(v.Type)}
	if collection.IsHead(it.Type, it.Value) && c.bytes+collection.Size(it.Type, it.Value) > ResultBytesMax {
		return nil, true, nil
	}
	err = c.item(v.Name.Key, &it)
	return it.Value, it.Lost, err
}

func (c *changeItems) meta(v *mvcc.Version) (*op.ChangeMeta, error) {
	meta := &op.ChangeMeta{Event: v.Event(), Previous: op.PreviousValue{Lost: true}}
	isLock := v.Name.Space == op.SpaceLock
	if c.o.KeysOnly && !isLock {
		return meta, nil
	}
	prev, found, err := mvcc.Predecessor(c.r, v.Name, v.TS)
	if err != nil {
		return nil, err
	}
	if !found {
		prev = mvcc.Version{}
	}
	if isLock {
		meta.Event, err = c.lockEvent(&prev, v)
	}
	if err == nil && !c.o.KeysOnly {
		meta.Previous, err = c.previous(&prev, v)
	}
	return meta, err
}

// previous returns the value that v has replaced or deleted. prev is its predecessor, or the zero Version.
func (c *changeItems) previous(prev, v *mvcc.Version) (p op.PreviousValue, err error) {
	until := prev.VisibleUntil()
	lapsed := until != 0 && until <= v.TS
	switch {
	case prev.TS == 0 || lapsed && !v.Deleted:
		return op.PreviousValue{Deleted: true}, nil
	case c.bytes+prev.ValueBytes() > ResultBytesMax: // One transaction can delete any amount of data.
		return op.PreviousValue{Lost: true}, nil
	}
	p.Type = ItemType(prev.Type)
	p.Value, p.Lost, err = c.value(prev)
	if err != nil || p.Lost || prev.Name.Space != op.SpaceLock {
		return p, err
	}
	s, err := locks.Decode(prev.Record)
	if err != nil || s.HasList() {
		return op.PreviousValue{Lost: true}, err
	}
	all := s.Inline()
	return op.PreviousValue{Value: op.AppendLock(nil, &all)}, nil
}

func (c *changeItems) lockEvent(prev, v *mvcc.Version) (op.ChangeEvent, error) {
	if prev.Lost() || v.Lost() { // Only cluster version 1 wrote locks with NOREV.
		return op.ChangeUnknown, nil
	}
	for _, version := range [...]*mvcc.Version{prev, v} {
		if err := version.Fetch(c.r); err != nil {
			return op.ChangeUnknown, err
		}
	}
	return locks.Event(prev.Record, v.Record)
}
