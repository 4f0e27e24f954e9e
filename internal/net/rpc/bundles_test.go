package rpc_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/raftgroup"
)

// Each part of a bundle has the outcome of a call of its own, and a late copy of the bundle runs none of them again.
func TestBundledCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := rpctest.NewNetwork("a", "b")
		a, b := network.Start("a").Endpoint, network.Start("b").Endpoint
		defer a.Close()
		defer b.Close()
		method := rpc.NewMethod[rpc.Uint, rpc.Uint](rpc.Write).Once()
		var handled atomic.Int32
		method.Handle(b, func(_ context.Context, n rpc.Uint) (rpc.Uint, error) {
			handled.Add(1)
			switch n {
			case 1:
				return 0, rpc.Refuse(errors.New("refused"))
			case 2:
				return 0, errors.New("failed")
			case 3:
				time.Sleep(time.Second)
			}
			return n + 10, nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := method.Call(ctx, a, "b", 0); err != nil {
			t.Fatal(err)
		}
		repeat, before := network.Record(), a.Calls()
		var responses [4]rpc.Uint
		var errs [4]error
		var callers sync.WaitGroup
		for i, in := range a.Reserve("b", 4) {
			callers.Go(func() { responses[i], errs[i] = method.CallIn(ctx, a, in, "b", rpc.Uint(i)) })
		}
		callers.Wait()
		_, failed := errors.AsType[*rpc.RemoteError](errs[2])
		if responses != [4]rpc.Uint{10, 0, 0, 13} || !errors.Is(errs[1], raftgroup.ErrUnreachable) || !failed {
			t.Errorf("got %v and %v", responses, errs)
		}
		calls := a.Calls() - before
		repeat(ctx)
		if calls != 2 || handled.Load() != 5 {
			t.Errorf("%d messages have run the handler %d times, want a bundle, a collect message and 5", calls, handled.Load())
		}
	})
}
