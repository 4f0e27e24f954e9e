package rpctest

import (
	"context"

	"kahuna/internal/net/rpc"
)

// Handle registers a handler that sees the encoded request and returns an encoded response.
func Handle(e *rpc.Endpoint, k rpc.Kind, f func(context.Context, []byte) ([]byte, error)) {
	rpc.NewMethod[rpc.Raw, rpc.Raw](k).Handle(e, func(ctx context.Context, body rpc.Raw) (rpc.Raw, error) { return f(ctx, body) })
}

// Call calls a method on a node with an encoded request, and returns the encoded response.
func Call(ctx context.Context, e *rpc.Endpoint, node string, k rpc.Kind, body []byte) ([]byte, error) {
	return rpc.NewMethod[rpc.Raw, rpc.Raw](k).Call(ctx, e, node, body)
}

// CallAddress is like Call for a node whose ID is not known.
func CallAddress(ctx context.Context, e *rpc.Endpoint, addr string, k rpc.Kind, body []byte) ([]byte, error) {
	return rpc.NewMethod[rpc.Raw, rpc.Raw](k).CallAddress(ctx, e, addr, body)
}
