package partition

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/op"
)

const (
	// TurnTTL is how long a remote turn lasts without a request from its coordinator.
	TurnTTL = 2 * time.Second
	// turnPollWait is how long one request waits for the turn.
	turnPollWait = TurnTTL / 2
)

// runKeyLatch executes an op.KeyLatch.
func (r *Replica) runKeyLatch(ctx context.Context, o *op.KeyLatch) (op.Result, error) {
	if !r.machine.Owns(o.Target().Key) && o.Act == op.LatchAcquire {
		return op.Result{Status: op.Moved}, nil
	}
	u := r.proposer.turns.updateRemote(o)
	if o.Act != op.LatchAcquire {
		return op.Result{}, nil
	}
	err := r.await(ctx, u.granted, turnPollWait, ErrTurnTimeout)
	if errors.Is(err, ErrTurnTimeout) {
		return op.Result{}, nil
	}
	if err == nil {
		// The coordinator takes its snapshot next, which must include every earlier turn.
		err = r.settle(ctx, u.queues, true)
	}
	return op.Result{Done: err == nil}, err
}

// updateRemote creates, renews or ends the turn of a transaction, and returns it if it exists.
func (t *turnTable) updateRemote(o *op.KeyLatch) *turn {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.remote[o.Txn]
	switch {
	case u != nil && o.Act == op.LatchRelease:
		t.endRemote(u)
	case u != nil:
		u.expiry.Reset(TurnTTL)
		u.idle = o.Act == op.LatchIdle
		if u.idle {
			t.passWrites(u)
		}
	case o.Act == op.LatchAcquire:
		u = t.joinRemote(o)
	}
	return u
}

func (t *turnTable) joinRemote(o *op.KeyLatch) *turn {
	keys := make([][]byte, len(o.Names))
	for i := range o.Names {
		keys[i] = o.Names[i].Key
	}
	u := t.join(keys)
	u.owner = o.Txn
	u.expiry = time.AfterFunc(TurnTTL, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.endRemote(u)
	})
	if t.remote == nil {
		t.remote = map[op.TxnID]*turn{}
	}
	t.remote[o.Txn] = u
	return u
}

func (t *turnTable) endRemote(u *turn) {
	if u.ended {
		return
	}
	u.expiry.Stop()
	delete(t.remote, u.owner)
	t.leave(u)
}
