package collection

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

var key = []byte("key")

// memView is a View of one key and its pages that counts the work done on it.
type memView struct {
	rules op.ClusterVersion
	now   op.Timestamp
	rows  map[string]mvcc.Record // by Name.Sub, which is empty for the key
	work  work
	fail  error // returned for reads of pages
}

type work struct{ reads, writes, writtenBytes int }

func newView() *memView { return &memView{rules: op.V3, rows: map[string]mvcc.Record{}} }

// next starts an operation.
func (v *memView) next() *memView {
	v.now++
	return v
}

func (v *memView) Now() op.Timestamp                     { return v.now }
func (v *memView) Version() op.ClusterVersion            { return v.rules }
func (v *memView) PutExpiry(op.Name, op.Timestamp) error { return errors.ErrUnsupported }

func (v *memView) Get(n op.Name) (mvcc.Record, bool, error) {
	if n.Space == op.SpacePage && v.fail != nil {
		return mvcc.Record{}, false, v.fail
	}
	v.work.reads++
	r, ok := v.rows[string(n.Sub)]
	return r, ok, nil
}

func (v *memView) Put(n op.Name, r mvcc.Record) (mvcc.Record, error) {
	v.work.writes++
	v.work.writtenBytes += len(n.Key) + len(n.Sub) + len(r.Value)
	r.Value = bytes.Clone(r.Value)
	v.rows[string(n.Sub)] = r
	return r, nil
}

func (v *memView) Delete(n op.Name) (uint64, error) {
	if _, ok := v.rows[string(n.Sub)]; !ok {
		return 0, fmt.Errorf("deleting %x, which is missing", n.Sub)
	}
	v.work.writes++
	delete(v.rows, string(n.Sub))
	return 0, nil
}

func (v *memView) head() mvcc.Record { return v.rows[""] }

// sweep offers every page to Sweep.
func (v *memView) sweep(t testing.TB) {
	t.Helper()
	o := &op.SweepPages{Key: key}
	for sub := range v.rows {
		if sub != "" {
			o.Subs = append(o.Subs, []byte(sub))
		}
	}
	if _, err := Sweep(v.next(), o); err != nil {
		t.Fatal(err)
	}
}

// unreachable returns the number of stored pages that cannot be reached from the head.
func (v *memView) unreachable() int {
	rec, found := v.rows[""]
	if !found {
		return len(v.rows)
	}
	c := open(v, key, rec.Type, rec.Value)
	var count func(n *node) int
	count = func(n *node) (pages int) {
		for i, it := range n.items {
			for _, t := range []text{it.key(), it.value()} {
				if t.page != 0 && c.pages.load(t) != nil {
					pages++
				}
			}
			if n.height > 0 {
				pages += 1 + count(c.pages.child(n, i))
			}
		}
		return pages
	}
	rest := len(v.rows) - 1
	for i := range c.trees {
		rest -= count(c.trees[i].root)
	}
	return rest
}

// do runs fn as one operation through one of the Use functions.
func do[T any](t testing.TB, v *memView, use func(mvcc.View, []byte, func(T) op.Result) (op.Result, error), fn func(T)) {
	t.Helper()
	res, err := use(v.next(), key, func(c T) op.Result { fn(c); return op.Result{} })
	if err != nil || res.Status != op.OK {
		t.Fatalf("the operation returned status %d, error %v", res.Status, err)
	}
}

func element(i int) []byte { return fmt.Appendf(nil, "element:%08d", i) }

func long(n int) []byte { return []byte(strings.Repeat("x", n)) }

// attempt calls fn and returns the error that interrupts it.
func attempt(fn func()) (err error) {
	defer catch(&err)
	fn()
	return nil
}

// openHead opens the stored collection of a view.
func openHead(v mvcc.View) *base {
	rec, _, _ := v.Get(op.Key(key))
	return open(v, key, rec.Type, rec.Value)
}
