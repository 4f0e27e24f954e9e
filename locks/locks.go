// Package locks implements the rules of locks as deterministic functions over an mvcc.View: which
// owner gets a lock, with which fencing token, and when a hold ends. The same functions run in a
// log entry, in a Multi and on a transaction's working set.
//
// A held lock is one record whose value is the encoded op.LockState. A free lock has no live
// record. The record has no expiry: the leader measures leases on its monotonic clock and proposes
// a LockExpire when one ends. Lock states are retained in the history unless they have very many
// holders.
//
// The first grant sets one of three modes, which lasts until the lock is free:
//
//   - exclusive (Permits 1): one holder;
//   - shared (Permits 0): any number of readers;
//   - semaphore (Permits n > 1): up to n holders.
//
// Exclusive and shared mode exclude each other, so a request in the other mode waits. A request
// that specifies a different number of permits (exclusive and shared count as 1) is a Mismatch.
//
// Invariants:
//
//  1. An exclusive holder is the only holder, holders never exceed permits, and no owner holds a
//     lock twice.
//  2. The token of a grant is the operation's timestamp, so the tokens of a lock always increase.
//     There is no counter that a deletion could reset. Only operations that share a timestamp share
//     a token.
//  3. Granted, the timestamp of the latest grant, renewal or extension, identifies the lease. The
//     expiry of an older lease never ends a newer one.
//  4. Acquiring again never shortens a lease. Only LockExtend can.
package locks

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// StateBytesMax bounds the encoded state of a lock. It allows about 5,000 holders with 30-byte
// owners.
const StateBytesMax = 256 << 10

// retainedBytesMax is the largest state that is retained in the history: about 80 holders with
// 30-byte owners.
const retainedBytesMax = 4 << 10

// ErrDamaged is returned if the stored state of a lock is invalid or newer than the operation. It
// is a fatal error, never a result.
var ErrDamaged = errors.New("locks: the stored state is damaged")

// Run applies a lock operation. handled is false for any other operation.
func Run(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	switch o := o.(type) {
	case *op.LockAcquire:
		res, err = Acquire(v, o)
	case *op.LockRenew:
		res, err = Renew(v, o)
	case *op.LockRelease:
		res, err = Release(v, o)
	case *op.LockExtend:
		res, err = Extend(v, o)
	case *op.LockBreak:
		res, err = Break(v, o)
	case *op.LockExpire:
		res, err = Expire(v, o)
	case *op.LockInfo:
		res, err = Info(v, o)
	default:
		return op.Result{}, false, nil
	}
	if err != nil {
		return op.Result{}, true, err
	}
	return res, true, nil
}

// Info returns the state of a lock.
func Info(v mvcc.View, o *op.LockInfo) (op.Result, error) {
	s, held, err := load(v, o.Name)
	if err != nil || !held {
		return op.Result{}, err
	}
	for i := range s.Holds {
		s.Holds[i].Owner = bytes.Clone(s.Holds[i].Owner)
	}
	return op.Result{Found: true, Lock: &s}, nil
}

// Decode decodes the state of a held lock. The owners alias the record's value.
func Decode(rec mvcc.Record) (op.LockState, error) {
	s, err := op.DecodeLock(rec.Value)
	if err != nil || rec.Type != mvcc.TypeString || !valid(&s) {
		return op.LockState{}, ErrDamaged
	}
	return s, nil
}

func valid(s *op.LockState) bool {
	holders := uint64(len(s.Holds))
	if holders == 0 || s.Shared != (s.Permits == 0) || !s.Shared && holders > uint64(s.Permits) {
		return false
	}
	last := op.Timestamp(1)
	for _, h := range s.Holds {
		if h.Token < last || h.Granted < h.Token || h.TTLMilli <= 0 {
			return false
		}
		last = h.Token
	}
	return true
}

func load(v mvcc.View, name []byte) (op.LockState, bool, error) {
	rec, held, err := v.Get(op.Lock(name))
	if err != nil || !held {
		return op.LockState{}, false, err
	}
	s, err := Decode(rec)
	if err != nil {
		return op.LockState{}, false, fmt.Errorf("%w: lock %q", err, name)
	}
	for _, h := range s.Holds {
		if h.Granted > v.Now() {
			return op.LockState{}, false, fmt.Errorf("%w: lock %q has a grant at %d, after %d", ErrDamaged, name, h.Granted, v.Now())
		}
	}
	return s, true, nil
}

// save writes the state, or deletes the record if no holder is left.
func save(v mvcc.View, name []byte, s *op.LockState) error {
	if len(s.Holds) == 0 {
		_, err := v.Delete(op.Lock(name))
		return err
	}
	return put(v, name, op.AppendLock(nil, s))
}

// put writes an encoded state. A large state is written NOREV: otherwise each of thousands of
// readers would leave a copy of the whole holder list in the history.
func put(v mvcc.View, name, state []byte) error {
	_, err := v.Put(op.Lock(name), mvcc.Record{Type: mvcc.TypeString, Value: state, NoRev: len(state) > retainedBytesMax})
	return err
}

// holdOf returns the index of an owner's hold, or -1.
func holdOf(s *op.LockState, owner []byte) int {
	return slices.IndexFunc(s.Holds, func(h op.Hold) bool { return bytes.Equal(h.Owner, owner) })
}
