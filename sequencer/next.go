package sequencer

import (
	"encoding/binary"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Next allocates Count values, and creates a missing sequence with the default settings. With an
// idempotency key, a successful allocation is remembered for IdemMilli; a repeated request does not
// extend that time. The status is BadSettings if Count is 0 or IdemMilli is not positive.
func Next(v mvcc.View, o *op.SeqNext) (op.Result, error) {
	if o.Count == 0 || len(o.Idem) > 0 && o.IdemMilli <= 0 {
		return op.Result{Status: op.BadSettings}, nil
	}
	seq, found, err := load(v, o.Name)
	if err != nil {
		return op.Result{}, err
	}
	s := state{seq}
	if !found {
		s = newState(Options{}.Settings(), v.Now(), o.Skip)
	} else if len(o.Idem) > 0 {
		if res, known, err := lookupIdem(v, o, s.Created); err != nil || known {
			return res, err
		}
	}
	first, last, ok := s.allocate(o.Count)
	if !ok {
		return op.Result{Status: op.Exhausted}, nil
	}
	if err := save(v, o.Name, &s.SeqState); err != nil {
		return op.Result{}, err
	}
	a := allocation{created: s.Created, count: o.Count, first: first, last: last, step: s.Step}
	if len(o.Idem) > 0 {
		err = a.saveIdem(v, o)
	}
	return a.result(), err
}

// allocation is the stored result of a request with an idempotency key. created identifies the
// incarnation of the sequence.
type allocation struct {
	created op.Timestamp
	count   uint32
	first   int64
	last    int64
	step    int64
}

const allocationBytes = 8 + 4 + 3*8

func (a allocation) result() op.Result {
	res := op.Result{Done: true}
	res.SetRange(op.SeqRange{First: a.first, Last: a.last, Step: a.step})
	return res
}

// lookupIdem returns the earlier result for an idempotency key, if it belongs to this incarnation
// of the sequence.
func lookupIdem(v mvcc.View, o *op.SeqNext, created op.Timestamp) (res op.Result, known bool, err error) {
	rec, found, err := v.Get(idem(o))
	if err != nil || !found || len(rec.Value) == 0 { // A record without a value is the barrier of a lock.
		return op.Result{}, false, err
	}
	a, err := decodeAllocation(rec.Value)
	switch {
	case err != nil:
		return op.Result{}, false, fmt.Errorf("%w: key %q of sequence %q", err, o.Idem, o.Name)
	case a.created != created:
		return op.Result{}, false, nil
	case a.count != o.Count:
		return op.Result{Status: op.IdemMismatch}, true, nil
	}
	return a.result(), true, nil
}

func (a allocation) saveIdem(v mvcc.View, o *op.SeqNext) error {
	_, err := v.Put(idem(o), mvcc.Record{
		Type:     op.TypeString,
		NoRev:    true,
		ExpireAt: v.Now().Add(o.IdemMilli),
		Value:    a.encode(),
	})
	return err
}

func idem(o *op.SeqNext) op.Name { return op.Name{Space: op.SpaceIdem, Key: o.Name, Sub: o.Idem} }

func (a allocation) encode() []byte {
	b := make([]byte, 0, allocationBytes)
	b = binary.BigEndian.AppendUint64(b, uint64(a.created))
	b = binary.BigEndian.AppendUint32(b, a.count)
	b = binary.BigEndian.AppendUint64(b, uint64(a.first))
	b = binary.BigEndian.AppendUint64(b, uint64(a.last))
	return binary.BigEndian.AppendUint64(b, uint64(a.step))
}

func decodeAllocation(b []byte) (allocation, error) {
	d := codec.NewDecoder(b)
	a := allocation{created: op.Timestamp(d.BigEndian64()), count: d.BigEndian32()}
	a.first, a.last, a.step = int64(d.BigEndian64()), int64(d.BigEndian64()), int64(d.BigEndian64())
	if d.End() != nil {
		return allocation{}, ErrDamaged
	}
	return a, nil
}
