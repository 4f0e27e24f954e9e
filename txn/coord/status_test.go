package coord_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"kahuna/internal/base/longtest"
	"kahuna/internal/cluster/gc"
	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// What was told as aborted stays so: a COMMIT that comes at the last moment and is then held up can't be decided later than Status
// counts on.
func TestStatusIsFinal(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		elsewhere := coord.New(w.n.Router(), options())
		defer elsewhere.Close()
		x := w.begin(w.c, coord.BeginOptions{Pessimistic: true, Timeout: options().TimeoutMax})
		x.do(set(w.keys[0], "1"), set(w.keys[1], "1"))
		time.Sleep(options().TimeoutMax - time.Second)
		w.steps.once("confirm", func() error {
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

// A node on which transactions may last for a shorter time does not take one of another node for aborted before its time is over.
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

// A node that is to keep records for longer than others do, or than it did before it was started anew, does not take a transaction whose record
// they have removed for aborted.
func TestStatusOfARemovedRecord(t *testing.T) {
	longtest.Mark(t)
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

// asking are the options of a coordinator that asks another one for what it does not know itself, as long as that can be reached.
func asking(other *coord.Coordinator, reached *bool) coord.Options {
	o := options()
	o.Elsewhere = func(_ context.Context, start op.Timestamp) (coord.Status, error) {
		if !*reached {
			return coord.Status{}, nil
		}
		return other.Here(start), nil
	}
	return o
}

// A transaction that is open on a node which can be asked is pending; one that no node knows is ended, for good: if its node was only out of
// reach, its COMMIT is refused.
func TestStatusOfATransactionThatNobodyKnows(t *testing.T) {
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

// That a transaction which only read is committed is known to its node alone. Once somebody was told, it stays so when that one is gone.
func TestStatusOfWhatOnlyRead(t *testing.T) {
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
				resultBytes, err := first.Status(context.Background(), x.Start())
				if err != nil || resultBytes != (coord.Status{State: op.TxnCommitted, At: at}) {
					w.t.Errorf("committed at %d, and the status is %+v, %v", at, resultBytes, err)
				}
				reached = false
				if later, err := elsewhere.Status(context.Background(), x.Start()); err != nil || later != resultBytes {
					w.t.Errorf("it was %+v, and is %+v, %v", resultBytes, later, err)
				}
			}
		}
	})
}

// Nothing is ended while a node can't say whether it knows the transaction.
func TestStatusThatCannotBeAsked(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		o := options()
		o.Elsewhere = func(context.Context, op.Timestamp) (coord.Status, error) {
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

// A COMMIT that is under way when the coordinator is closed is remembered as it ends.
func TestCloseDuringCommit(t *testing.T) {
	eachMode(t, func(w *world, o coord.BeginOptions) {
		x := w.begin(w.c, o)
		x.do(set(w.keys[0], "1"), set(w.keys[1], "1"))
		w.steps.once("decide", func() error {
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

// What is said of a transaction that only read does not depend on who is asked, nor on when, as long as anything is said.
func TestStatusOfWhatOnlyReadLongAgo(t *testing.T) {
	longtest.Mark(t)
	withLeastHistory(t, func(t *testing.T, n *cluster.Node, w *world, kept time.Duration) {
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
