package rpc

import (
	"context"
	"iter"
	"sync"
	"time"
)

// Peers addresses the other members of the cluster. The zero value has no peers.
type Peers struct {
	Endpoint *Endpoint
	// IDs returns the IDs of the other members. It must not block.
	IDs func() []string
}

// Gather runs call for all peers concurrently and yields the results as they arrive. If the loop
// ends early, Gather cancels the remaining calls and waits for them.
func Gather[T any](ctx context.Context, p Peers, call func(ctx context.Context, node string) (T, error)) iter.Seq2[T, error] {
	type result struct {
		value T
		err   error
	}
	return func(yield func(T, error) bool) {
		if p.IDs == nil {
			return
		}
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		nodes := p.IDs()
		results := make(chan result, len(nodes))
		for _, node := range nodes {
			running.Go(func() {
				value, err := call(ctx, node)
				results <- result{value, err}
			})
		}
		for range nodes {
			if r := <-results; !yield(r.value, r.err) {
				return
			}
		}
	}
}

// CallWithin is Call with a timeout.
func (m Method[Req, Resp]) CallWithin(ctx context.Context, e *Endpoint, node string, timeout time.Duration, req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return m.Call(ctx, e, node, req)
}

// Broadcast calls the method on all peers, as Gather does. Each call is limited to timeout.
func (m Method[Req, Resp]) Broadcast(ctx context.Context, p Peers, timeout time.Duration, req Req) iter.Seq2[Resp, error] {
	return Gather(ctx, p, func(ctx context.Context, node string) (Resp, error) {
		return m.CallWithin(ctx, p.Endpoint, node, timeout, req)
	})
}
