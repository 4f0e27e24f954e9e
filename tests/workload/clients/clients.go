// Package clients runs transactions of all kinds that append to lists and read them, on nodes in the same process, and writes down what
// their clients saw, for package listappend to judge.
package clients

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/tests/checker/listappend"
	"kahuna/txn/coord"
)

// Node is a node as a client uses it.
type Node struct {
	Router *router.Router
	Coord  *coord.Coordinator
}

// Reach runs f on some node and tells how it ended for the client, who may not hear of it. An error of f is what the node answered.
type Reach func(f func(ctx context.Context, n Node) error) listappend.Status

// Ended is how a call ended whose answer was heard.
func Ended(err error) listappend.Status {
	switch {
	case errors.Is(err, router.ErrUncertain):
		return listappend.Unknown
	case err != nil:
		return listappend.Aborted
	}
	return listappend.Committed
}

// Load is what clients did. It is safe for concurrent use.
type Load struct {
	clock atomic.Int64 // real time: each look at it is a later moment
	value atomic.Int64

	mu      sync.Mutex
	txns    []listappend.Txn
	unclear []unclear
	keys    map[string]bool
}

// unclear is an interactive transaction whose end is not known.
type unclear struct {
	txn   int
	start op.Timestamp
}

const (
	listsInUse   = 6
	valuesPerSet = 300 // then there are other lists, so that they stay short
)

// attempt is a transaction under way.
type attempt struct {
	txn     listappend.Txn
	ops     []op.Op
	results []op.Result
	start   op.Timestamp // of an interactive one; 0: it can't be asked what became of it
}

func (l *Load) draw(rng *rand.Rand) *attempt {
	a, set := &attempt{}, l.value.Load()/valuesPerSet
	for range 1 + rng.IntN(4) {
		o := listappend.Op{Key: fmt.Sprintf("l%d-%d", set, rng.IntN(listsInUse)), Append: rng.IntN(2) == 0}
		if o.Append {
			o.Value = int(l.value.Add(1))
			a.ops = append(a.ops, &op.AppendTo{Key: []byte(o.Key), Value: fmt.Append(nil, o.Value, ","), MaxBytes: 1 << 20})
		} else {
			a.ops = append(a.ops, &op.Get{Key: []byte(o.Key)})
		}
		a.txn.Ops = append(a.txn.Ops, o)
	}
	if rng.IntN(4) == 0 {
		a.txn.Ops, a.ops = a.txn.Ops[:1], a.ops[:1]
	}
	return a
}

// Step runs one transaction in one of the ways there are, and tells how it ended.
func (l *Load) Step(rng *rand.Rand, reach Reach) listappend.Status {
	a := l.draw(rng)
	way := ways[rng.IntN(len(ways))]
	if len(a.ops) == 1 {
		way = plain
	}
	a.txn.Start = l.clock.Add(1)
	a.txn.Status = reach(func(ctx context.Context, n Node) error { return way(ctx, n, a) })
	a.txn.End = l.clock.Add(1)
	switch a.txn.Status {
	case listappend.Unknown:
		a.txn.End = math.MaxInt64
	case listappend.Committed:
		a.fill()
	}
	l.add(a)
	return a.txn.Status
}

func (a *attempt) fill() {
	for i := range a.txn.Ops {
		if !a.txn.Ops[i].Append {
			a.txn.Ops[i].List = listOf(string(a.results[i].Value))
		}
	}
}

func listOf(s string) (values []int) {
	for w := range strings.SplitSeq(strings.TrimSuffix(s, ","), ",") {
		if v, err := strconv.Atoi(w); err == nil {
			values = append(values, v)
		}
	}
	return values
}

func (l *Load) add(a *attempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.keys == nil {
		l.keys = map[string]bool{}
	}
	for _, o := range a.txn.Ops {
		l.keys[o.Key] = true
	}
	if a.txn.Status == listappend.Unknown && a.start > 0 && len(a.results) == len(a.ops) {
		a.fill()
		l.unclear = append(l.unclear, unclear{len(l.txns), a.start})
	}
	l.txns = append(l.txns, a.txn)
}

type way func(ctx context.Context, n Node, a *attempt) error

var ways = []way{exec, exec, interactive(false), interactive(true), script}

func plain(ctx context.Context, n Node, a *attempt) error {
	out := n.Router.Do(ctx, a.ops)
	a.results = []op.Result{out[0].Result}
	return out[0].Err
}

func exec(ctx context.Context, n Node, a *attempt) (err error) {
	a.results, _, err = n.Coord.Atomic(ctx, a.ops, nil)
	return err
}

// script runs operations that are not known beforehand.
func script(ctx context.Context, n Node, a *attempt) error {
	_, err := n.Coord.Transact(ctx, nil, func(tx coord.Doer) error {
		a.results = a.results[:0]
		for _, o := range a.ops {
			out := tx.Do(ctx, []op.Op{o})[0]
			if out.Err != nil {
				return out.Err
			}
			a.results = append(a.results, out.Result)
		}
		return nil
	})
	return err
}

// interactive runs operations step by step. What is not committed by the end of its COMMIT and is not uncertain never will be.
func interactive(pessimistic bool) way {
	return func(ctx context.Context, n Node, a *attempt) error {
		x, err := n.Coord.Begin(ctx, coord.BeginOptions{Pessimistic: pessimistic})
		if err != nil {
			return err
		}
		defer x.Rollback()
		a.start = x.Start()
		for _, o := range a.ops {
			err := x.Step(ctx, func(d coord.Doer) error {
				out := d.Do(ctx, []op.Op{o})[0]
				a.results = append(a.results, out.Result)
				return out.Err
			})
			if err != nil {
				return err
			}
		}
		_, err = x.Commit(ctx)
		return err
	}
}

// Finish asks what became of the transactions whose end is not known, and reads all lists. It is to be called when nobody writes any more.
func (l *Load) Finish(ctx context.Context, n Node) error {
	for _, u := range l.unclear {
		s, err := n.Coord.Status(ctx, u.start)
		if err != nil {
			return err
		}
		x := &l.txns[u.txn]
		switch s.State {
		case op.TxnCommitted:
			x.Status, x.End = listappend.Committed, l.clock.Add(1)
		case op.TxnAborted:
			x.Status = listappend.Aborted
		}
	}
	l.unclear = nil
	for key := range l.keys {
		x := listappend.Txn{Ops: []listappend.Op{{Key: key}}, Start: l.clock.Add(1)}
		out := n.Router.Do(ctx, []op.Op{&op.Get{Key: []byte(key)}})[0]
		if out.Err != nil {
			return out.Err
		}
		x.End, x.Ops[0].List = l.clock.Add(1), listOf(string(out.Value))
		l.txns = append(l.txns, x)
	}
	return nil
}

// Txns is what was written down.
func (l *Load) Txns() []listappend.Txn { return l.txns }
