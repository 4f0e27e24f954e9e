// Package viewtest provides an in-memory mvcc.View and a runner for scripted tests of code that
// uses a View. Only tests import it.
//
// The View is stricter than a real store, to expose misuse:
//
//   - A value returned by Get is overwritten with 0xDB when the operation ends, which corrupts any
//     result that still aliases it. Modifying such a value panics.
//   - Deleting an absent name, or changing its expiry, is an error.
package viewtest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

var (
	// ErrAbsent is returned by Delete and PutExpiry for an absent name.
	ErrAbsent = errors.New("viewtest: the name is absent")
	// ErrOrder is returned when an operation meets a version at or above its own timestamp.
	ErrOrder = errors.New("viewtest: the operation's timestamp is not above the current version")
)

// View is an in-memory mvcc.View. Operations run on it one at a time, each started with Begin. It
// is not safe for concurrent use.
type View struct {
	// Rules is what Version returns. New sets it to op.Newest.
	Rules op.ClusterVersion

	now     op.Timestamp
	rows    []*row // sorted by name
	lent    []loan
	calls   int
	failAt  int
	failure error
}

type row struct {
	name   op.Name
	old    mvcc.Record // version before the operation; TS is 0 if never written
	cur    mvcc.Record
	intent *op.Intent
}

type loan struct{ given, want []byte }

// New returns an empty View with a running operation at timestamp 1.
func New() *View { return &View{Rules: op.Newest, now: 1} }

// Version returns v.Rules.
func (v *View) Version() op.ClusterVersion { return v.Rules }

// Begin commits the running operation and starts a new one at now.
func (v *View) Begin(now op.Timestamp) {
	v.reclaim()
	for _, r := range v.rows {
		r.old = r.cur
	}
	v.now, v.calls, v.failure = now, 0, nil
}

// Undo discards the writes of the running operation.
func (v *View) Undo() {
	for _, r := range v.rows {
		r.cur = r.old
	}
}

// FailAt makes the running operation's nth next call, counted from 1, and all later calls return
// err.
func (v *View) FailAt(n int, err error) { v.failAt, v.failure = v.calls+n, err }

// Calls returns the number of calls that the running operation has made.
func (v *View) Calls() int { return v.calls }

// SetIntent puts another transaction's intent on a name, or removes it if i is nil.
func (v *View) SetIntent(n op.Name, i *op.Intent) { v.row(n).intent = i }

// Now returns the timestamp of the running operation.
func (v *View) Now() op.Timestamp { return v.now }

// Get returns the live version of a name.
func (v *View) Get(n op.Name) (mvcc.Record, bool, error) {
	r, err := v.enter(n)
	if err != nil {
		return mvcc.Record{}, false, err
	}
	if !r.live(v.now) {
		return mvcc.Record{Rev: r.cur.Rev}, false, nil
	}
	rec := r.cur
	rec.Value, rec.Editable = bytes.Clone(rec.Value), false
	v.lent = append(v.lent, loan{given: rec.Value, want: r.cur.Value})
	return rec, true, nil
}

// Put writes a new version. Several writes to a name in one operation create one version and one
// revision.
func (v *View) Put(n op.Name, rec mvcc.Record) (mvcc.Record, error) {
	r, err := v.enter(n)
	if err != nil {
		return mvcc.Record{}, err
	}
	rec.TS, rec.Rev, rec.Deleted = v.now, r.old.Rev+1, false
	r.cur = rec
	r.cur.Value = append([]byte{}, rec.Value...)
	return rec, nil
}

// Amend replaces the value of the live version, if there is one, and keeps its timestamp and revision.
// Unlike mvcc.Working, it does so for values of any size.
func (v *View) Amend(n op.Name, value []byte) error {
	r, err := v.enter(n)
	if err != nil {
		return err
	}
	if r.live(v.now) {
		r.cur.Value = append([]byte{}, value...)
	}
	return nil
}

// PutExpiry changes the expiry of the live version.
func (v *View) PutExpiry(n op.Name, at op.Timestamp) error {
	r, err := v.enter(n)
	if err != nil {
		return err
	}
	if !r.live(v.now) {
		return fmt.Errorf("%w: expiry of %s", ErrAbsent, describe(n))
	}
	r.cur.TS, r.cur.ExpireAt = v.now, at
	return nil
}

// Delete writes a tombstone.
func (v *View) Delete(n op.Name) (uint64, error) {
	r, err := v.enter(n)
	if err != nil {
		return 0, err
	}
	if !r.live(v.now) {
		return 0, fmt.Errorf("%w: deletion of %s", ErrAbsent, describe(n))
	}
	if r.old.TS == 0 {
		r.cur = mvcc.Record{}
		return 0, nil
	}
	r.cur = mvcc.Record{TS: v.now, Rev: r.old.Rev + 1, Type: r.cur.Type, Deleted: true}
	return r.cur.Rev, nil
}

// enter counts a call for a name and returns the error that a real View would.
func (v *View) enter(n op.Name) (*row, error) {
	v.calls++
	if v.failure != nil && v.calls >= v.failAt {
		return nil, v.failure
	}
	r := v.row(n)
	if r.intent != nil {
		return nil, &mvcc.IntentError{Intent: *r.intent}
	}
	if r.old.TS >= v.now {
		return nil, ErrOrder
	}
	return r, nil
}

func (v *View) row(n op.Name) *row {
	i, found := slices.BinarySearchFunc(v.rows, n, func(r *row, n op.Name) int { return compare(r.name, n) })
	if !found {
		n.Key, n.Sub = bytes.Clone(n.Key), bytes.Clone(n.Sub)
		v.rows = slices.Insert(v.rows, i, &row{name: n})
	}
	return v.rows[i]
}

func (v *View) reclaim() {
	for _, l := range v.lent {
		if !bytes.Equal(l.given, l.want) {
			panic("viewtest: a value that Get lent out was changed")
		}
		for i := range l.given {
			l.given[i] = 0xDB
		}
	}
	v.lent = v.lent[:0]
}

func (r *row) live(now op.Timestamp) bool {
	return r.cur.TS > 0 && !r.cur.Deleted && (r.cur.ExpireAt == 0 || r.cur.ExpireAt > now)
}

func compare(a, b op.Name) int {
	return cmp.Or(cmp.Compare(a.Space, b.Space), bytes.Compare(a.Key, b.Key), bytes.Compare(a.Sub, b.Sub))
}
