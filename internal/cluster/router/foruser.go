package router

import (
	"context"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/net/rpc"
)

var (
	// Late copy: see readMethod.
	readForUserMethod = rpc.NewMethod[forUser[readRequest], rpc.Raw](rpc.ReadForUser)
	// Late copy: it only reads.
	scanForUserMethod = rpc.NewMethod[forUser[scanRequest], scanResponse](rpc.ScanForUser)
)

// forUser adds to a request the user whose turn at the leader's CPU gate it takes.
type forUser[T any] struct {
	user    string
	request T
}

func (m *forUser[T]) Valid() bool { return any(&m.request).(interface{ Valid() bool }).Valid() }

func (s server) registerForUser() {
	readForUserMethod.Handle(s.endpoint, asUser(s.read))
	scanForUserMethod.Handle(s.endpoint, asUser(s.scanAtGate))
}

// asUser adapts the handler of a request to forUser.
func asUser[T, Resp any](handle func(context.Context, T) (Resp, error)) func(context.Context, forUser[T]) (Resp, error) {
	return func(ctx context.Context, m forUser[T]) (Resp, error) {
		return handle(cpugate.WithUser(ctx, m.user), m.request)
	}
}
