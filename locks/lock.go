package locks

import (
	"bytes"
	"fmt"
	"slices"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// inlineBytesMax is the largest size, as an op.LockState, up to which a lock keeps all holds in its
// own record: about 70 holders with 36-byte owners.
const inlineBytesMax = 4 << 10

// lock is a lock that one operation reads and changes. A free lock has no holders. Every change
// must end with save.
type lock struct {
	State
	v       mvcc.View
	name    []byte
	endings Endings // of the version that is being written
}

// foundHold is an owner's hold and the place where it is stored.
type foundHold struct {
	holder
	index int // the position in State.Holds, or -1 if the hold is in the list
}

func load(v mvcc.View, name []byte) (lock, error) {
	l := lock{v: v, name: name}
	rec, held, err := v.Get(op.Lock(name))
	if err == nil {
		err = l.loadEndings()
	}
	if err != nil || !held {
		return l, err
	}
	if l.State, err = Decode(rec); err != nil {
		return l, fmt.Errorf("%w: lock %q", err, name)
	}
	for i := range l.Holds {
		if at := l.Holds[i].Granted; at > v.Now() {
			return l, fmt.Errorf("%w: lock %q has a grant at %d, after %d", ErrDamaged, name, at, v.Now())
		}
	}
	return l, nil
}

// loadHold loads a lock and finds an owner's hold. The hold is nil if the owner has none.
func loadHold(v mvcc.View, name, owner []byte) (lock, *foundHold, error) {
	l, err := load(v, name)
	if err != nil {
		return l, nil, err
	}
	if i := slices.IndexFunc(l.Holds, func(h Hold) bool { return bytes.Equal(h.Owner, owner) }); i >= 0 {
		return l, &foundHold{holder{Hold: l.Holds[i]}, i}, nil
	}
	if !l.HasList() {
		return l, nil, nil
	}
	h, found, err := l.readHolder(owner)
	if !found || h.list != l.list.id {
		return l, nil, err
	}
	return l, &foundHold{h, -1}, nil
}

// add adds the newest hold.
func (l *lock) add(h op.Hold) error {
	if invariants.Enabled {
		for i := range l.Holds {
			l.assertFollows(&l.Holds[i].Hold, &h)
		}
	}
	if l.HasList() {
		return l.pushBack(Hold{Hold: h})
	}
	l.Holds = append(l.Holds, Hold{Hold: h})
	return nil
}

// update stores a changed hold.
func (l *lock) update(h *foundHold) error {
	if invariants.Enabled {
		l.assertRenewed(h)
	}
	if h.index < 0 {
		return l.putHolder(&h.holder)
	}
	l.Holds[h.index] = h.Hold
	return nil
}

// remove ends a hold.
func (l *lock) remove(h *foundHold, cause op.EndCause) error {
	l.endings.add(&h.Hold.Hold, cause)
	if h.index < 0 {
		return l.unlink(&h.holder)
	}
	l.Holds = slices.Delete(l.Holds, h.index, h.index+1)
	return nil
}

// save writes the lock's record, or deletes it if no holder is left.
func (l *lock) save() error {
	if invariants.Enabled {
		l.assertValid()
	}
	annotator := l.annotator()
	switch {
	case l.Holders() > 0:
	case annotator != nil:
		return annotator.DeleteWithValue(op.Lock(l.name), l.endings.prepend(nil))
	default:
		_, err := l.v.Delete(op.Lock(l.name))
		return err
	}
	rec := mvcc.Record{Type: op.TypeString}
	switch {
	case l.usesV1():
		rec.NoRev = l.noRevV1()
	case l.HasList() || len(l.Holds) > 1 && len(l.encodeV1()) > inlineBytesMax:
		if err := l.moveHolds(); err != nil {
			return err
		}
	}
	rec.Value = l.encode()
	if annotator != nil {
		rec.Value = l.endings.prepend(rec.Value)
	}
	_, err := l.v.Put(op.Lock(l.name), rec)
	return err
}
