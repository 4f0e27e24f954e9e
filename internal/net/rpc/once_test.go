package rpc_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/raftgroup"
)

var onceMethod = rpc.NewMethod[rpc.Raw, rpc.Raw](echo).Once()

func TestOnceRunsNoCopy(t *testing.T) {
	for stamp, want := range map[bool]string{true: "[refuse run after]", false: "[refuse run refuse run refuse run after]"} {
		net := rpctest.NewNetwork("a", "b")
		method := rpc.NewMethod[rpc.Raw, rpc.Raw](echo)
		if stamp {
			method = onceMethod
		}
		a, repeat := net.Start("a").Endpoint, net.Record()
		var handled []string
		startB := func() {
			onceMethod.Handle(net.Start("b").Endpoint, func(_ context.Context, body rpc.Raw) (rpc.Raw, error) {
				handled = append(handled, string(body))
				if string(body) == "refuse" {
					return nil, raftgroup.ErrUnreachable
				}
				return body, nil
			})
		}
		call := func(body string, want error) {
			if got, err := method.Call(t.Context(), a, "b", rpc.Raw(body)); !errors.Is(err, want) || err == nil && string(got) != body {
				t.Errorf("the call %q returned %q, %v", body, got, err)
			}
		}
		startB()
		call("refuse", raftgroup.ErrUnreachable)
		call("run", nil)
		repeat(t.Context())
		startB()
		repeat(t.Context())
		call("after", nil)
		if got := fmt.Sprint(handled); got != want {
			t.Errorf("with stamps %v, the handler got %s, want %s", stamp, got, want)
		}
	}
}

// The recipient sees so many slots that it forgets its table. It still runs each call once.
func TestOnceWithAFullTable(t *testing.T) {
	net := rpctest.NewNetwork("a", "b")
	handled, repeat := 0, net.Record()
	onceMethod.Handle(net.Start("b").Endpoint, func(context.Context, rpc.Raw) (rpc.Raw, error) {
		handled++
		return nil, nil
	})
	const calls = rpc.SlotsMax + 2
	for range calls { // Each new endpoint uses another slot.
		if _, err := onceMethod.Call(t.Context(), net.Start("a").Endpoint, "b", nil); err != nil {
			t.Fatal(err)
		}
	}
	repeat(t.Context())
	if handled != calls {
		t.Errorf("%d calls ran %d times", calls, handled)
	}
}

func TestOnceCallsOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b", "frozen")
		net.Freeze("frozen")
		a := net.Start("a").Endpoint
		onceMethod.Handle(net.Start("b").Endpoint, func(_ context.Context, body rpc.Raw) (rpc.Raw, error) {
			time.Sleep(time.Duration(body[0]))
			return body, nil
		})
		var calls sync.WaitGroup
		for i := range 20 {
			calls.Go(func() {
				for range 20 {
					if _, err := onceMethod.Call(t.Context(), a, "b", rpc.Raw{byte(i)}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		calls.Wait()
		if _, err := onceMethod.CallWithin(t.Context(), a, "frozen", time.Second, nil); !errors.Is(err, raftgroup.ErrUnreachable) {
			t.Errorf("a call that has sent only a ping returned %v", err)
		}
	})
}

// The caller of a refused request reports that nothing was changed.
func TestRelayDropsACopyOfARefusedRequest(t *testing.T) {
	withMesh(t, "abc", func(t *testing.T, m *mesh) {
		a := m.endpoints["a"]
		m.CutBoth("a", "b")
		m.awaitPath(failoverMax)
		if _, err := onceMethod.Call(t.Context(), a, "b", nil); err != nil {
			t.Fatal(err)
		}
		before := m.handled.Load()
		m.intercept.Store(new(func(from, to string, kind rpc.Kind) ([]byte, error) {
			if from == "c" && kind == echo {
				return nil, raftgroup.ErrUnreachable
			}
			return nil, nil
		}))
		if _, err := onceMethod.Call(t.Context(), a, "b", nil); !errors.Is(err, raftgroup.ErrUnreachable) {
			t.Fatal("the relay has not refused:", err)
		}
		m.intercept.Store(nil)
		if _, err := m.endpoints["c"].HandleCall(t.Context(), *m.lastRelayed.Load()); err != nil || m.handled.Load() != before {
			t.Errorf("the copy ran %d times: %v", m.handled.Load()-before, err)
		}
	})
}

// Nodes of different releases exchange these bytes.
func TestStampFormat(t *testing.T) {
	b := rpctest.NewNetwork("b").Start("b").Endpoint
	rpctest.Handle(b, echo, func(_ context.Context, body []byte) ([]byte, error) { return body, nil })
	send := func(generation []byte, seq byte) []byte {
		request := slices.Concat([]byte{byte(echo), 'x'}, generation, []byte("the slot"), []byte{seq, 0, 0, 0, 0, 0, 0, 0, 'b', 0x81})
		response, _ := b.HandleCall(t.Context(), request)
		return response
	}
	stale := send(make([]byte, 8), 1)
	if len(stale) != 9 || stale[0] != 3 {
		t.Fatalf("the response to generation 0 is %x", stale)
	}
	for _, step := range []struct {
		seq  byte
		want string
	}{{2, "\x00x"}, {2, "\x01"}, {1, "\x01"}, {3, "\x00x"}} {
		if got := send(stale[1:], step.seq); !bytes.HasPrefix(got, []byte(step.want)) {
			t.Errorf("the response to number %d is %q", step.seq, got)
		}
	}
	if got, _ := b.HandleCall(t.Context(), []byte{byte(echo), 'b', 0x81}); got[0] != 2 {
		t.Errorf("the response to a truncated stamp is %q", got)
	}
}

func TestFormerAddressIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t)
		rpctest.Handle(b, echo, func(context.Context, []byte) ([]byte, error) { return nil, nil })
		a.Serve()
		b.Serve()
		a.AddAddress("b", "elsewhere")
		for _, addr := range []string{"addr-b", "addr-a", "unused"} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			a.AddAddressIfCurrent(ctx, "b", addr)
			cancel()
			if _, err := rpctest.Call(t.Context(), a, "b", echo, nil); err != nil {
				t.Errorf("after the address %s: %v", addr, err)
			}
		}
	})
}
