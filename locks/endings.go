package locks

import (
	"encoding/binary"
	"hash/fnv"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// From cluster version 3 on, the version of a lock that ends holds records how they ended. Its value
// begins with Endings, and the State follows. If the lock has become free, the version is a
// tombstone whose value has only the Endings. The next version does not repeat them, so MVCC GC
// removes them with the history.

// listedEndingsMax bounds the size of Endings, because a transaction can end thousands of holds of
// one lock.
const listedEndingsMax = 64

// mixedCauses is the value of Endings.rest if the holds that are not listed ended in different ways.
const mixedCauses op.EndCause = 0xFF

// Endings says how the holds ended that one version of a lock has removed.
type Endings struct {
	listed []ending
	// rest is the cause for all holds that are not listed. Breaking a whole lock sets it, and does not
	// have to read the holders.
	rest op.EndCause
}

type ending struct {
	hold  uint64 // see holdID
	cause op.EndCause
}

// holdID identifies a hold. Its token alone does not, because two grants can share a timestamp.
func holdID(h *op.Hold) uint64 {
	sum := fnv.New64a()
	sum.Write(h.Owner)
	return sum.Sum64() + uint64(h.Token)
}

// Cause returns how a hold that the version has removed ended.
func (e *Endings) Cause(h *op.Hold) op.EndCause {
	id := holdID(h)
	for _, listed := range e.listed {
		if listed.hold == id {
			return listed.cause
		}
	}
	if e.rest == mixedCauses {
		return op.EndUnknown
	}
	return e.rest
}

func (e *Endings) add(h *op.Hold, cause op.EndCause) {
	if len(e.listed) < listedEndingsMax {
		e.listed = append(e.listed, ending{holdID(h), cause})
		return
	}
	e.addRest(cause)
}

// addRest records the cause for holds without listing them.
func (e *Endings) addRest(cause op.EndCause) {
	if cause == op.EndUnknown || e.rest != op.EndUnknown && e.rest != cause {
		cause = mixedCauses
	}
	e.rest = cause
}

// prepend returns the encoding of e, followed by an encoded State. Empty Endings add nothing.
func (e *Endings) prepend(state []byte) []byte {
	if len(e.listed) == 0 && e.rest == op.EndUnknown {
		return state
	}
	b := append(make([]byte, 0, 3+9*len(e.listed)+len(state)), formatEndings, byte(e.rest), byte(len(e.listed)))
	for _, listed := range e.listed {
		b = binary.BigEndian.AppendUint64(b, listed.hold)
		b = append(b, byte(listed.cause))
	}
	return append(b, state...)
}

// cutEndings splits the value of a lock's version into its Endings and its encoded State.
func cutEndings(value []byte) (e Endings, state []byte, err error) {
	if len(value) == 0 || value[0] != formatEndings {
		return e, value, nil
	}
	d := codec.NewDecoder(value[1:])
	e.rest = op.EndCause(d.Byte())
	for range d.Byte() {
		e.listed = append(e.listed, ending{d.BigEndian64(), op.EndCause(d.Byte())})
	}
	if d.Bad() {
		return Endings{}, nil, ErrDamaged
	}
	return e, d.Rest(), nil
}

// DecodeEndings returns the Endings of a lock's version, which may be a tombstone.
func DecodeEndings(rec mvcc.Record) (Endings, error) {
	e, _, err := cutEndings(rec.Value)
	return e, err
}

// annotator returns the View through which the lock records Endings, or nil if it records none.
func (l *lock) annotator() mvcc.Annotator {
	if l.v.Version() < op.V3 {
		return nil
	}
	a, _ := l.v.(mvcc.Annotator)
	return a
}

// loadEndings reads the Endings of earlier operations in the same transaction, which all write one
// version.
func (l *lock) loadEndings() (err error) {
	a := l.annotator()
	if a != nil {
		l.endings, err = DecodeEndings(a.Pending(op.Lock(l.name)))
	}
	return err
}
