package rpc_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

const echo rpc.Kind = 0x40

func pair(t *testing.T) (a, b *rpc.Endpoint) {
	net := simnet.New(1)
	a, b = rpc.New(net.Node("addr-a"), "a"), rpc.New(net.Node("addr-b"), "b")
	a.ChangeAddresses(nil, map[string]string{"b": "addr-b"})
	b.AddAddress("a", "addr-a")
	return a, b
}

func TestCallsGoToTheirHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t)
		rpctest.Handle(b, echo, func(_ context.Context, body []byte) ([]byte, error) {
			switch string(body) {
			case "fail":
				return nil, errors.New("broken")
			case "refuse":
				return nil, raftgroup.ErrUnreachable
			}
			return append([]byte("echo "), body...), nil
		})
		a.Serve()
		b.Serve()
		got, err := rpctest.Call(t.Context(), a, "b", echo, []byte("x"))
		if err != nil || string(got) != "echo x" {
			t.Errorf("got %q, %v", got, err)
		}
		var remote *rpc.RemoteError
		if _, err := rpctest.Call(t.Context(), a, "b", echo, []byte("fail")); !errors.As(err, &remote) || remote.Text != "broken" {
			t.Errorf("a handler's error arrives as %v", err)
		}
		for what, err := range map[string]error{
			"a refusal":               second(rpctest.Call(t.Context(), a, "b", echo, []byte("refuse"))),
			"an unknown kind":         second(rpctest.Call(t.Context(), a, "b", echo+1, nil)),
			"an unknown node":         second(rpctest.Call(t.Context(), a, "c", echo, nil)),
			"a node without handlers": second(rpctest.Call(t.Context(), b, "a", echo, nil)),
		} {
			if !errors.Is(err, raftgroup.ErrUnreachable) {
				t.Errorf("%s arrives as %v, want ErrUnreachable", what, err)
			}
		}
		b.Close()
		if _, err := rpctest.Call(t.Context(), a, "b", echo, []byte("x")); !errors.Is(err, raftgroup.ErrUnreachable) {
			t.Errorf("a closed endpoint returned %v", err)
		}
	})
}

// raftEcho echoes Raft messages.
type raftEcho struct{}

func (raftEcho) HandleCall(_ context.Context, request []byte) ([]byte, error) { return request, nil }

func (raftEcho) HandleStream(_ context.Context, request []byte, body io.Reader) ([]byte, error) {
	rest, err := io.ReadAll(body)
	return append(request, rest...), err
}

// A new node at a reused address responds to nothing that is meant for its predecessor.
func TestNewNodeAtReusedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t)
		a.AddAddress("old b", "addr-b")
		rpctest.Handle(b, echo, func(_ context.Context, body []byte) ([]byte, error) { return body, nil })
		b.Raft().Serve(raftEcho{})
		a.Serve()
		b.Serve()
		raft := string([]byte{raftgroup.KindFirst, 'x'})
		for node, wanted := range map[string]bool{"b": true, "old b": false} {
			if got, err := rpctest.Call(t.Context(), a, node, echo, []byte("x")); (err == nil) != wanted || wanted && string(got) != "x" ||
				!wanted && !errors.Is(err, raftgroup.ErrUnreachable) {
				t.Errorf("a call for %s: %q, %v", node, got, err)
			}
			if got, err := a.Raft().Call(t.Context(), node, []byte(raft)); (err == nil) != wanted || wanted && string(got) != raft {
				t.Errorf("a message of Raft for %s: %q, %v", node, got, err)
			}
			if got, err := a.Raft().Stream(t.Context(), node, []byte(raft), strings.NewReader("y")); (err == nil) != wanted || wanted && string(got) != raft+"y" {
				t.Errorf("a stream of Raft for %s: %q, %v", node, got, err)
			}
		}
		if got, err := rpctest.CallAddress(t.Context(), a, "addr-b", echo, []byte("x")); err != nil || string(got) != "x" {
			t.Errorf("a call to the address: %q, %v", got, err)
		}
	})
}

func TestCloseEndsHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t)
		began := make(chan struct{})
		rpctest.Handle(b, echo, func(ctx context.Context, _ []byte) ([]byte, error) {
			close(began)
			<-ctx.Done()
			return nil, ctx.Err()
		})
		b.Serve()
		ended := make(chan error)
		go func() { ended <- second(rpctest.Call(context.Background(), a, "b", echo, nil)) }()
		<-began
		b.Close()
		var remote *rpc.RemoteError
		if err := <-ended; !errors.As(err, &remote) {
			t.Errorf("the call ended with %v", err)
		}
	})
}

func second(_ []byte, err error) error { return err }

func TestTypedMethod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t)
		double := rpc.NewMethod[rpc.Uint, rpc.Uint](echo)
		double.Handle(b, func(_ context.Context, n rpc.Uint) (rpc.Uint, error) { return 2 * n, nil })
		rpctest.Handle(b, echo+1, func(context.Context, []byte) ([]byte, error) { return []byte{1, 2}, nil })
		b.Serve()
		if got, err := double.Call(t.Context(), a, "b", 100); err != nil || got != 200 {
			t.Errorf("Call returned %d, %v, want 200", got, err)
		}
		if _, err := rpctest.Call(t.Context(), a, "b", echo, []byte{1, 2}); !errors.Is(err, raftgroup.ErrUnreachable) {
			t.Errorf("a malformed request returned %v, want a refusal", err)
		}
		if _, err := rpc.NewMethod[rpc.Empty, rpc.Uint](echo+1).Call(t.Context(), a, "b", rpc.Empty{}); !errors.Is(err, rpc.ErrBadResponse) {
			t.Errorf("a malformed response returned %v, want ErrBadResponse", err)
		}
	})
}
