// Package sequencer implements the rules of sequences as deterministic functions over an mvcc.View.
// The same functions run in a log entry, in a Multi and on a transaction's working set.
//
// A sequence is one record whose value is the encoded op.SeqState. It is written NOREV, so its
// history has no values. The result of a request with an idempotency key is a separate record that
// expires.
//
// Invariants:
//
//  1. Each value is allocated once, and consecutive values are one Step apart, unless Set or a skip
//     moves the sequence or it cycles. A call gets a complete run of values or none.
//  2. Every allocated value is between the Min and Max of its time. Results are exact at the limits of int64.
//  3. An idempotency key gets the same result until it expires or the sequence is deleted. A
//     recreated sequence ignores the keys of its predecessor.
package sequencer

import (
	"errors"
	"fmt"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// ErrDamaged is returned if the stored state of a sequence or idempotency key is invalid. It is a
// fatal error, never a result.
var ErrDamaged = errors.New("sequencer: the stored state is damaged")

// Run applies a sequence operation. handled is false for any other operation.
func Run(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	switch o := o.(type) {
	case *op.SeqCreate:
		res, err = Create(v, o)
	case *op.SeqNext:
		res, err = Next(v, o)
	case *op.SeqSet:
		res, err = Set(v, o)
	case *op.SeqAlter:
		res, err = Alter(v, o)
	case *op.SeqDelete:
		res, err = Delete(v, o)
	case *op.SeqGet:
		res, err = Get(v, o)
	default:
		return op.Result{}, false, nil
	}
	if err != nil {
		return op.Result{}, true, err
	}
	return res, true, nil
}

// Create creates a sequence. The status is BadSettings for invalid settings, whether or not the
// sequence exists, and Exists if it exists with different settings.
func Create(v mvcc.View, o *op.SeqCreate) (op.Result, error) {
	if !Valid(o.SeqSettings) {
		return op.Result{Status: op.BadSettings}, nil
	}
	s, found, err := load(v, o.Name)
	switch {
	case err != nil:
		return op.Result{}, err
	case found && s.SeqSettings != o.SeqSettings:
		return op.Result{Status: op.Exists}, nil
	case found:
		return op.Result{Done: true}, nil
	}
	s = newState(o.SeqSettings, v.Now(), o.Skip).SeqState
	return op.Result{Done: true}, save(v, o.Name, &s)
}

// Set makes a value the last allocated one, so that the next is one Step further. The value or its
// successor must be within the bounds, which allows setting a sequence to just before its first
// value. Without Force, the value must not be behind the last allocated one or, if there is none,
// behind the predecessor of Start.
func Set(v mvcc.View, o *op.SeqSet) (op.Result, error) {
	seq, found, err := load(v, o.Name)
	if err != nil {
		return op.Result{}, err
	}
	if !found {
		return op.Result{Status: op.NotFound}, nil
	}
	s := state{seq}
	if !s.validLast(o.Value) {
		return op.Result{Status: op.OutOfBounds}, nil
	}
	if !o.Force && s.behind(o.Value) {
		return op.Result{Status: op.WrongDirection}, nil
	}
	s.Last, s.Started = o.Value, true
	return op.Result{Done: true}, save(v, o.Name, &s.SeqState)
}

// Alter changes the settings of a sequence. It keeps the last value and the incarnation, and so the
// idempotency keys. The sequence continues in the same direction, and therefore repeats no value unless
// it cycles. Start has no effect after the first value, and is then moved into the new bounds.
func Alter(v mvcc.View, o *op.SeqAlter) (op.Result, error) {
	seq, found, err := load(v, o.Name)
	if err != nil {
		return op.Result{}, err
	}
	if !found {
		return op.Result{Status: op.NotFound}, nil
	}
	was, s := state{seq}, state{seq}
	s.Step, s.Min, s.Max, s.Cycle = or(o.Step, s.Step), or(o.Min, s.Min), or(o.Max, s.Max), or(o.Cycle, s.Cycle)
	switch {
	case s.Step == 0 || s.Min > s.Max:
		return op.Result{Status: op.BadSettings}, nil
	case (s.Step < 0) != (was.Step < 0):
		return op.Result{Status: op.WrongDirection}, nil
	case !s.containsPositionOf(&was):
		return op.Result{Status: op.OutOfBounds}, nil
	}
	s.Start = min(max(s.Start, s.Min), s.Max)
	return op.Result{Done: true}, save(v, o.Name, &s.SeqState)
}

// Delete deletes a sequence.
func Delete(v mvcc.View, o *op.SeqDelete) (op.Result, error) {
	_, found, err := v.Get(op.Seq(o.Name))
	if err != nil || !found {
		return op.Result{}, err
	}
	_, err = v.Delete(op.Seq(o.Name))
	return op.Result{Done: true}, err
}

// Get returns the state of a sequence.
func Get(v mvcc.View, o *op.SeqGet) (op.Result, error) {
	s, found, err := load(v, o.Name)
	if err != nil || !found {
		return op.Result{}, err
	}
	return op.Result{Found: true, Seq: &s}, nil
}

// Decode decodes the state of a sequence from its record.
func Decode(rec mvcc.Record) (op.SeqState, error) {
	seq, err := op.DecodeSeq(rec.Value)
	s := state{seq}
	if err != nil || rec.Type != op.TypeString || !Valid(s.SeqSettings) || s.Started && !s.validLast(s.Last) {
		return op.SeqState{}, ErrDamaged
	}
	return s.SeqState, nil
}

func load(v mvcc.View, name []byte) (op.SeqState, bool, error) {
	rec, found, err := v.Get(op.Seq(name))
	if err != nil || !found {
		return op.SeqState{}, false, err
	}
	s, err := Decode(rec)
	if err != nil {
		return op.SeqState{}, false, fmt.Errorf("%w: sequence %q", err, name)
	}
	return s, true, nil
}

func save(v mvcc.View, name []byte, s *op.SeqState) error {
	_, err := v.Put(op.Seq(name), mvcc.Record{Type: op.TypeString, Value: op.AppendSeq(nil, s), NoRev: true})
	return err
}
