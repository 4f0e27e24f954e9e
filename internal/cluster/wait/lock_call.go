package wait

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// callRemote makes a call at another node. If the response is missing, it cancels the call through the log,
// which either returns the grant or refuses the call from then on. Its results are those of
// locktable.Table.Wait.
func (w *lockWait) callRemote(node string, id uint32, preconditions []op.Op) (op.Result, error) {
	ctx, cancel := w.writeContext(2 * finalAttemptTimeout) // The second half is for the cancellation.
	defer cancel()
	shipper := w.s.deps.Shipper
	var lost error
	send := func(request op.RequestID) (res op.Result, _ error) {
		res, lost = w.send(ctx, node, id, request, preconditions)
		return res, lost
	}
	return shipper.WithRequestID(ctx, send, func(request op.RequestID) (op.Result, error) {
		until := time.Now()
		if !errors.Is(lost, router.ErrClusterDown) { // Otherwise the request timeout has passed already.
			until = until.Add(w.s.router.Timeout())
		}
		logged, err := shipper.Cancel(ctx, id, request, until)
		res := locktable.WriteResult(logged)
		if !res.Done || cancelled(w.ctx) {
			return res, err
		}
		out := w.renew(&res)
		return out.Result, out.Err
	})
}

// send sends a call and waits for its response. It gives up when another node leads, or the wait is ended early.
func (w *lockWait) send(ctx context.Context, node string, id uint32, request op.RequestID, preconditions []op.Op) (op.Result, error) {
	s, left := w.s, remaining(w.ctx)+time.Millisecond // The leader receives whole milliseconds.
	req := lockRequest{partition: id, id: request, timeout: left, keep: w.Keep, waited: w.seniority()}
	req.preconditions, req.acquire = preconditions, w.Acquire
	if left > waitSlice+freshWait { // A short rest is not worth another attempt.
		req.timeout, req.keep = waitSlice, true
	}
	ctx, cancel := context.WithTimeout(ctx, req.timeout+finalAttemptTimeout+s.router.Pace().Write())
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	defer s.router.Leaders().AfterChange(id, node, time.Now(), abort)()
	defer context.AfterFunc(w.ctx, func() {
		if endedEarly(w.ctx) {
			abort(nil)
		}
	})()
	response, err := lockMethod.Call(ctx, s.deps.Endpoint, node, req)
	var res op.Result
	if err == nil {
		res, err = s.decodeResult(id, node, response)
		if !errors.Is(err, rpc.ErrBadResponse) {
			return res, err
		}
	}
	s.router.ForgetHint(id, node)
	if errors.Is(err, raftgroup.ErrUnreachable) {
		return res, err
	}
	return res, fmt.Errorf("%w: %w", partition.ErrUncertain, cmp.Or(context.Cause(ctx), err))
}

// handleLock serves a call of another node.
func (s *server) handleLock(ctx context.Context, req lockRequest) (rpc.Raw, error) {
	replica := s.deps.Replica(req.partition)
	if replica == nil {
		return s.router.NoReplicaResponse(req.partition), nil
	}
	ctx, cancel := withTimeout(ctx, req.timeout)
	defer cancel(nil)
	got, o := make(chan op.Outcome, 1), req.acquire.(*op.LockAcquire)
	call := locktable.Call{Acquire: o, Preconditions: req.preconditions, Waited: req.waited, Request: &req.id}
	replica.Locks().Wait(ctx, call, func(res op.Result, err error) { got <- op.Outcome{Result: res, Err: err} })
	out := <-got
	if out.Err == nil && timedOut(&out.Result) && !req.keep {
		replica.Locks().Leave(o.Name, o.Owner)
	}
	return router.EncodeResponse(replica, []op.Result{out.Result}, out.Err), nil
}
