package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// waitSlice is how long one call waits at another node. The place in the line is kept from one to the next.
const waitSlice = 5 * time.Second

// calledWaits are the waits here that are calls of other nodes, by what they ask for, oldest first.
type calledWaits struct {
	mu    sync.Mutex
	byAsk map[string][]*context.CancelFunc
}

// add notes a wait until done is called.
func (c *calledWaits) add(ask string, end context.CancelFunc) (done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byAsk == nil {
		c.byAsk = map[string][]*context.CancelFunc{}
	}
	c.byAsk[ask] = append(c.byAsk[ask], &end)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.drop(ask, &end)
	}
}

// drop takes a wait out, if it is there; c.mu is held.
func (c *calledWaits) drop(ask string, end *context.CancelFunc) {
	left := slices.DeleteFunc(c.byAsk[ask], func(other *context.CancelFunc) bool { return other == end })
	if c.byAsk[ask] = left; len(left) == 0 {
		delete(c.byAsk, ask)
	}
}

// handleGone ends a wait whose client has gone. The call still tells how it ended, which an end of the call itself would not. Another
// client may ask for the same with the same owner: then the one that came first has gone, or else it asks again.
func (c *calledWaits) handleGone(_ context.Context, body []byte) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ask := string(body)
	if waits := c.byAsk[ask]; len(waits) > 0 {
		end := waits[0]
		c.drop(ask, end)
		(*end)()
	}
	return nil, nil
}

// waitAt waits at the node that leads a partition, for a slice of the time. When the slice is over and the time is not, ended is
// false. When ctx is cancelled the owner leaves the line there, and what he was granted just before is given back.
func (r *LockWaits) waitAt(ctx context.Context, node string, id uint32, o *op.LockAcquire) (res op.Result, ended bool, err error) {
	slice := waitSlice
	if until, ok := ctx.Deadline(); ok {
		slice = min(slice, time.Until(until))
	}
	body := binary.AppendUvarint(nil, uint64(id))
	body = binary.AppendUvarint(body, uint64(max(slice, time.Millisecond).Milliseconds()))
	// The answer is waited for longer than the slice: what was granted at its end is on its way.
	call, cancel := context.WithTimeout(context.WithoutCancel(ctx), slice+r.Timeout())
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			r.tell(node, rpc.LockWaitCancel, op.Append(nil, o))
			time.AfterFunc(r.AttemptTimeout(), cancel) // as at a node of a version that does not know rpc.LockWaitCancel
		}
	})()
	answer, err := r.hub.Call(call, node, rpc.LockWait, op.Append(body, o))
	switch {
	case errors.Is(err, raftgroup.ErrUnreachable):
		r.SetHint(id, "")
		return res, false, fmt.Errorf("%w: %w", partition.ErrNotLeader, err)
	case err != nil:
		r.SetHint(id, "")
		return res, false, fmt.Errorf("%w: %w", partition.ErrUncertain, err)
	}
	results, err := r.DecodeResponse(id, node, answer, 1)
	if err != nil {
		return res, false, err
	}
	if res = results[0]; errors.Is(ctx.Err(), context.Canceled) {
		r.giveBack(o, &res)
		return op.Result{}, false, ctx.Err()
	}
	return res, res.Done || res.Found || res.Status != op.OK || ctx.Err() != nil, nil
}

// giveBack gives back what was granted while its client left, unless the owner had it before or has asked again since.
func (r *LockWaits) giveBack(ask *op.LockAcquire, res *op.Result) {
	if res.Done && !res.Found {
		r.DoAsync([]op.Op{&op.LockExpire{Name: ask.Name, Owner: ask.Owner, Granted: op.Timestamp(res.Int)}})
	}
}

// handleWait has another node's client wait at a partition that this node leads.
func (n *Node) handleWait(ctx context.Context, body []byte) ([]byte, error) {
	id, rest, err := takeID(body)
	if err != nil {
		return nil, rpc.Refuse(err)
	}
	slice, rest, err := takeUint(rest)
	if err != nil || slice > uint64(time.Minute.Milliseconds()) {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	ask, err := decodeLock(rest)
	if err != nil {
		return nil, rpc.Refuse(err)
	}
	r := n.Replica(id)
	if r == nil {
		return n.router.NoReplicaResponse(id), nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(slice)*time.Millisecond)
	defer cancel()
	defer n.called.add(string(rest), cancel)()
	res, err := r.Wait(ctx, ask)
	return router.EncodeResponse(r, []op.Result{res}, err), nil
}

// leaveAt tells the node that leads a partition that an owner waits no more. When that does not arrive, the place is passed over
// a little later.
func (r *LockWaits) leaveAt(node string, id uint32, o *op.LockAcquire) {
	r.tell(node, rpc.LockLeave, op.Append(binary.AppendUvarint(nil, uint64(id)), o))
}

// tell sends a node what need not arrive.
func (r *LockWaits) tell(node string, k rpc.Kind, body []byte) {
	r.running.Go(func() {
		ctx, cancel := context.WithTimeout(r.ctx, r.AttemptTimeout())
		defer cancel()
		_, _ = r.hub.Call(ctx, node, k, body)
	})
}

// handleLeave is the other end of leaveAt.
func (n *Node) handleLeave(_ context.Context, body []byte) ([]byte, error) {
	id, rest, err := takeID(body)
	if err != nil {
		return nil, rpc.Refuse(err)
	}
	ask, err := decodeLock(rest)
	if err != nil {
		return nil, rpc.Refuse(err)
	}
	if r := n.Replica(id); r != nil {
		r.Leave(ask.Name, ask.Owner)
	}
	return nil, nil
}

// decodeLock reads the lock that somebody waits for.
func decodeLock(b []byte) (*op.LockAcquire, error) {
	o, rest, err := op.Decode(b)
	if ask, ok := o.(*op.LockAcquire); ok && err == nil && len(rest) == 0 {
		return ask, nil
	}
	return nil, rpc.ErrBadRequest
}
