package keyqueue

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/op"
)

const (
	// RemoteTTL is how long a remote latch lasts without a request from its coordinator.
	RemoteTTL = 2 * time.Second
	// pollWait is how long one request waits for the latch.
	pollWait = RemoteTTL / 2
)

// RunRemote executes an op.KeyLatch.
func (t *Latches) RunRemote(ctx context.Context, o *op.KeyLatch) (op.Result, error) {
	if !t.deps.Machine.Owns(o.Target().Key) && o.Act == op.LatchAcquire {
		return op.Result{Status: op.Moved}, nil
	}
	u := t.updateRemote(o)
	if o.Act != op.LatchAcquire {
		return op.Result{}, nil
	}
	err := t.await(ctx, u.granted, pollWait, ErrTimeout)
	if errors.Is(err, ErrTimeout) {
		return op.Result{}, nil
	}
	if err == nil {
		// The coordinator takes its snapshot next, which must include the writes of all earlier holders.
		err = t.drain(ctx, u.queues, true)
	}
	return op.Result{Done: err == nil}, err
}

// updateRemote creates, renews or ends the latch of a transaction, and returns it if it exists.
func (t *Latches) updateRemote(o *op.KeyLatch) *latch {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.remote[o.Txn]
	switch {
	case u != nil && o.Act == op.LatchRelease:
		t.endRemote(u)
	case u != nil:
		u.expiry.Reset(RemoteTTL)
		u.idle = o.Act == op.LatchIdle
		if u.idle {
			t.passWrites(u)
		}
	case o.Act == op.LatchAcquire:
		u = t.joinRemote(o)
	}
	return u
}

func (t *Latches) joinRemote(o *op.KeyLatch) *latch {
	keys := make([][]byte, len(o.Names))
	for i := range o.Names {
		keys[i] = o.Names[i].Key
	}
	u := t.join(keys)
	u.owner = o.Txn
	u.expiry = time.AfterFunc(RemoteTTL, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.endRemote(u)
	})
	t.remote[o.Txn] = u
	return u
}

func (t *Latches) endRemote(u *latch) {
	if u.ended {
		return
	}
	u.expiry.Stop()
	delete(t.remote, u.owner)
	t.leave(u)
}
