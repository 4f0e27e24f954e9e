package locks

import (
	"bytes"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// A lock with many holders keeps each in its own record, in op.SpaceHold. The records form a doubly
// linked list in grant order, so an operation reads and writes a constant number of them, and
// listing the holders needs no scan.
//
// Every change of a holder also writes the lock's record. That record alone therefore serves WATCH,
// the change feed and conflict detection.
//
// Breaking a lock deletes only the lock's record. Its holder records become stale: their list id is
// not that of any later list. The leader deletes a stale record when its TTL ends.

// list is the head of a holder list. The zero value is the empty list.
type list struct {
	id          op.Timestamp // the timestamp of the operation that created the list
	count       int
	first, last []byte // owners
}

// holder is the value of a holder record.
type holder struct {
	Hold
	list op.Timestamp
	// prev and next are the neighbours' owners. The prev of the first holder and the next of the
	// last one are meaningless.
	prev, next []byte
}

func (h *holder) encode() []byte {
	b := appendHold(append(make([]byte, 0, 48+len(h.Owner)+len(h.prev)+len(h.next)), formatHolder), &h.Hold)
	return codec.AppendBytes(codec.AppendBytes(codec.AppendUint(b, uint64(h.list)), h.prev), h.next)
}

func decodeHolder(rec mvcc.Record) (h holder, err error) {
	d := codec.NewDecoder(rec.Value)
	format := d.Byte()
	h.Hold = readHold(d)
	h.list, h.prev, h.next = op.Timestamp(d.Uint()), d.Bytes(), d.Bytes()
	if d.End() != nil || format != formatHolder || !h.valid() {
		return holder{}, ErrDamaged
	}
	return h, nil
}

// DecodeHold decodes a holder record. The record is stale unless list is the State.List of its lock. The
// owner aliases the record's value.
func DecodeHold(rec mvcc.Record) (_ Hold, list op.Timestamp, _ error) {
	h, err := decodeHolder(rec)
	return h.Hold, h.list, err
}

// readHolder returns an owner's holder record, which may be stale.
func (l *lock) readHolder(owner []byte) (h holder, found bool, err error) {
	rec, found, err := l.v.Get(op.Holder(l.name, owner))
	if err != nil || !found {
		return h, false, err
	}
	if h, err = decodeHolder(rec); err != nil {
		return h, false, fmt.Errorf("%w: holder %q of lock %q", err, owner, l.name)
	}
	return h, true, nil
}

// linked returns the record of an owner to which the list refers.
func (l *lock) linked(owner []byte) (holder, error) {
	h, found, err := l.readHolder(owner)
	if err == nil && (!found || h.list != l.list.id) {
		err = fmt.Errorf("%w: holder %q of lock %q is missing", ErrDamaged, owner, l.name)
	}
	return h, err
}

func (l *lock) putHolder(h *holder) error {
	if invariants.Enabled {
		l.assertValidHolder(h)
	}
	_, err := l.v.Put(op.Holder(l.name, h.Owner), mvcc.Record{Type: op.TypeString, Value: h.encode()})
	return err
}

// relink changes the links of an owner's record.
func (l *lock) relink(owner []byte, change func(*holder)) error {
	h, err := l.linked(owner)
	if err != nil {
		return err
	}
	change(&h)
	return l.putHolder(&h)
}

// pushBack adds a hold to the end of the list, which must not be empty.
func (l *lock) pushBack(h Hold) error {
	link := func(last *holder) {
		if invariants.Enabled {
			l.assertFollows(&last.Hold.Hold, &h.Hold)
		}
		last.next = h.Owner
	}
	if err := l.relink(l.list.last, link); err != nil {
		return err
	}
	added := holder{Hold: h, list: l.list.id, prev: l.list.last}
	l.list.last, l.list.count = h.Owner, l.list.count+1
	return l.putHolder(&added)
}

// pushFront adds a hold to the start of the list.
func (l *lock) pushFront(h Hold) error {
	if !l.HasList() {
		l.list = list{id: l.v.Now(), last: h.Owner}
	} else if err := l.relink(l.list.first, func(first *holder) { first.prev = h.Owner }); err != nil {
		return err
	}
	added := holder{Hold: h, list: l.list.id, next: l.list.first}
	l.list.first, l.list.count = h.Owner, l.list.count+1
	return l.putHolder(&added)
}

// unlink removes a holder from the list and deletes its record.
func (l *lock) unlink(h *holder) (err error) {
	switch l.list.count--; {
	case l.list.count == 0:
		l.list = list{}
	case bytes.Equal(h.Owner, l.list.first):
		l.list.first = h.next
	case bytes.Equal(h.Owner, l.list.last):
		l.list.last = h.prev
	default:
		if err = l.relink(h.prev, func(prev *holder) { prev.next = h.next }); err == nil {
			err = l.relink(h.next, func(next *holder) { next.prev = h.prev })
		}
	}
	if err == nil {
		_, err = l.v.Delete(op.Holder(l.name, h.Owner))
	}
	return err
}

// moveBytesMax bounds the storage writes with which one operation moves holds to the list. It lets
// a state that has just outgrown inlineBytesMax move at once. A state of StateBytesMaxV1 would not
// fit into one log entry, and moves over a few dozen operations.
const moveBytesMax = 256 << 10

// moveHolds moves the newest holds of the lock's record to the list.
func (l *lock) moveHolds() error {
	for cost := 0; len(l.Holds) > 0 && cost < moveBytesMax; {
		h := l.Holds[len(l.Holds)-1]
		l.Holds = l.Holds[:len(l.Holds)-1]
		if err := l.pushFront(h); err != nil {
			return err
		}
		cost += 5*mvcc.RowBytes + 12*(len(l.name)+len(h.Owner))
	}
	return nil
}
