package coord_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// An aborted status is final: a last-moment COMMIT that stalls cannot succeed after the deadline
// that Status assumes.
func TestStatusIsFinal(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		elsewhere := coord.New(w.n.Router(), options())
		defer elsewhere.Close()
		x := w.begin(w.c, coord.BeginOptions{Pessimistic: true, Timeout: options().TimeoutMax})
		x.do(set(w.keys[0], "1"), set(w.keys[1], "1"))
		time.Sleep(options().TimeoutMax - time.Second)
		w.hooks.once("confirm", func() error {
			time.Sleep(options().Deadline + 2*time.Second)
			if got := w.status(elsewhere, x.Start()); got != "aborted" {
				w.t.Errorf("when its time is over: %s", got)
			}
			return nil
		})
		if err := x.commit(); !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("commit: %v", err)
		}
		time.Sleep(time.Second)
		w.want(w.values(w.keys[0], w.keys[1]), "-", "-")
	})
}

// A node with a shorter maximum timeout does not report another node's open transaction as aborted.
func TestStatusOfALongerTransaction(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		short := options()
		short.TimeoutMax = 10 * time.Second
		elsewhere := coord.New(w.n.Router(), short)
		defer elsewhere.Close()
		x := w.begin(w.c, coord.BeginOptions{Timeout: options().TimeoutMax})
		x.do(set(w.keys[0], "1"), set(w.keys[1], "1"))
		time.Sleep(time.Minute)
		if got := w.status(elsewhere, x.Start()); got != "pending" {
			t.Errorf("while it is open: %s", got)
		}
		x.mustCommit()
		if got := w.status(elsewhere, x.Start()); got != "committed" {
			t.Errorf("after its COMMIT: %s", got)
		}
	})
}

// A node with a longer record retention than others, or than before its restart, does not report a
// transaction with a deleted record as aborted.
func TestStatusOfARemovedRecord(t *testing.T) {
	longtest.SkipIfShort(t)
	scriptedOn(t, []int{4}, func(w *world) {
		reached := false // the transaction's own node has forgotten it
		longer := asking(w.c, &reached)
		longer.RecordsKept = time.Hour
		elsewhere := coord.New(w.n.Router(), longer)
		defer elsewhere.Close()
		x := w.begin(w.c, coord.BeginOptions{})
		x.do(set(w.keys[0], "1"), set(w.keys[1], "1"))
		x.mustCommit()
		time.Sleep(gc.DefaultRecordRetention + time.Minute)
		if got := w.status(elsewhere, x.Start()); got != "unknown" {
			t.Errorf("of a committed transaction: %s", got)
		}
	})
}

// asking returns options with which a coordinator queries another one while that is reachable.
func asking(other *coord.Coordinator, reached *bool) coord.Options {
	o := options()
	o.RemoteStatus = func(_ context.Context, start op.Timestamp) (coord.Status, error) {
		if !*reached {
			return coord.Status{}, nil
		}
		return other.LocalStatus(start), nil
	}
	return o
}

// A transaction that is open on a reachable node is pending. One that no node knows is aborted
// permanently, so its COMMIT fails if its node was only unreachable.
func TestStatusOfUnknownTransaction(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		reached := true
		elsewhere := coord.New(w.n.Router(), asking(w.c, &reached))
		defer elsewhere.Close()
		x := w.begin(w.c, coord.BeginOptions{Timeout: options().TimeoutMax})
		x.do(set(w.keys[0], "1"), set(w.keys[1], "1"))
		if got := w.status(elsewhere, x.Start()); got != "pending" {
			t.Errorf("while it is open: %s", got)
		}
		reached = false
		if got := w.status(elsewhere, x.Start()); got != "aborted" {
			t.Errorf("when its node does not answer: %s", got)
		}
		if err := x.commit(); !errors.Is(err, coord.ErrConflict) {
			t.Errorf("commit: %v", err)
		}
		if got := w.status(elsewhere, x.Start()); got != "aborted" {
			t.Errorf("in the end: %s", got)
		}
		w.want(w.values(w.keys[0], w.keys[1]), "-", "-")
	})
}

// Only its node knows that a transaction without writes committed. Once reported, that status
// survives the node.
func TestStatusWithoutWrites(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		reached := true
		elsewhere := coord.New(w.n.Router(), asking(w.c, &reached))
		defer elsewhere.Close()
		for _, how := range []coord.BeginOptions{{}, {ReadOnly: true}} {
			for _, first := range []*coord.Coordinator{w.c, elsewhere} {
				reached = true
				x := w.begin(w.c, how)
				x.do(get(w.keys[0]))
				at := x.mustCommit()
				returned, err := first.Status(context.Background(), x.Start())
				if err != nil || returned != (coord.Status{State: op.TxnCommitted, At: at}) {
					w.t.Errorf("committed at %d, and the status is %+v, %v", at, returned, err)
				}
				reached = false
				if later, err := elsewhere.Status(context.Background(), x.Start()); err != nil || later != returned {
					w.t.Errorf("it was %+v, and is %+v, %v", returned, later, err)
				}
			}
		}
	})
}

// Status aborts nothing while a node cannot tell whether it knows the transaction.
func TestStatusWhenRemoteQueryFails(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		o := options()
		o.RemoteStatus = func(context.Context, op.Timestamp) (coord.Status, error) {
			return coord.Status{}, errors.New("an older version")
		}
		elsewhere := coord.New(w.n.Router(), o)
		defer elsewhere.Close()
		x := w.begin(w.c, coord.BeginOptions{Timeout: options().TimeoutMax})
		x.do(set(w.keys[0], "1"), set(w.keys[1], "1"))
		if got := w.status(elsewhere, x.Start()); got != "pending" {
			t.Errorf("while it is open: %s", got)
		}
		x.mustCommit()
	})
}

// A COMMIT in progress during Close is remembered with its true outcome.
func TestCloseDuringCommit(t *testing.T) {
	eachMode(t, func(w *world, o coord.BeginOptions) {
		x := w.begin(w.c, o)
		x.do(set(w.keys[0], "1"), set(w.keys[1], "1"))
		w.hooks.once("decide", func() error {
			w.c.Close()
			return nil
		})
		at := x.mustCommit()
		s, err := w.c.Status(context.Background(), x.Start())
		if err != nil || w.status(w.c, x.Start()) != "committed" || s.At != at {
			w.t.Errorf("committed at %d, and the status is %+v, %v", at, s, err)
		}
		w.want(w.values(w.keys[0], w.keys[1]), "1", "1")
	})
}

// The status of a transaction without writes is the same on every node and at any time, until it
// becomes unknown.
func TestStatusWithoutWritesLongAgo(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	withLeastHistory(t, func(t *testing.T, n *node.Node, w *world, kept time.Duration) {
		reached := true
		elsewhere := coord.New(n.Router(), asking(w.c, &reached))
		defer elsewhere.Close()
		for _, after := range []time.Duration{coord.TimeoutLimit + 10*time.Second, kept + 2*time.Minute} {
			for _, first := range []*coord.Coordinator{w.c, elsewhere} {
				w.must(set(w.keys[0], "1"), set(w.keys[0], "2"))
				x := w.begin(w.c, coord.BeginOptions{})
				x.do(get(w.keys[0]))
				x.mustCommit()
				time.Sleep(after)
				for _, c := range []*coord.Coordinator{first, elsewhere, w.c} {
					if got := w.status(c, x.Start()); got != "committed" {
						t.Errorf("after %v: %s", after, got)
					}
				}
			}
		}
	})
}
