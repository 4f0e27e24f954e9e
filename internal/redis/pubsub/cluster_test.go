package pubsub

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

func connect(t *testing.T, net *rpctest.Network, id string) *Hub {
	h, _ := Connect(net.Start(id))
	t.Cleanup(h.Close)
	return h
}

func subscribe(h *Hub, k Kind, names ...string) {
	s := h.Subscriber(func(*Message, []byte) {})
	for _, name := range names {
		s.Subscribe(k, []byte(name))
	}
}

// Queries combine all nodes that reply. An old, dead or frozen node contributes nothing.
func TestClusterQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b", "old", "dead", "frozen")
		a, b := connect(t, net, "a"), connect(t, net, "b")
		net.Start("old")
		net.Freeze("frozen")
		subscribe(a, Channel, "both", "a")
		subscribe(b, Channel, "both", "b", "")
		subscribe(b, Shard, "shard")
		for _, c := range []struct {
			kind  Kind
			match []byte
			want  []string
		}{
			{Channel, nil, []string{"", "a", "b", "both"}},
			{Channel, []byte("b*"), []string{"b", "both"}},
			{Channel, []byte{}, []string{""}},
			{Shard, nil, []string{"shard"}},
			{Pattern, nil, nil},
		} {
			began := time.Now()
			got, err := a.ClusterNames(t.Context(), c.kind, c.match)
			if err != nil || !slices.Equal(got, c.want) || time.Since(began) != queryTimeout {
				t.Errorf("kind %d, glob %q: got %q, %v after %v", c.kind, c.match, got, err, time.Since(began))
			}
		}
		got, err := a.ClusterMembers(t.Context(), Channel, [][]byte{[]byte("both"), []byte("b"), []byte("shard"), {}})
		if err != nil || !slices.Equal(got, []int{2, 1, 0, 1}) {
			t.Errorf("subscriber counts: %v, %v", got, err)
		}
		var box inbox
		b.Subscriber(box.deliver).Subscribe(Channel, []byte("news"))
		a.Publish(message("news", "hello"))
		synctest.Wait()
		if got := box.take(); len(got) != 1 {
			t.Errorf("the other node received %q", got)
		}
	})
}

func TestClusterQueriesArePaged(t *testing.T) {
	net := rpctest.NewNetwork("a", "b")
	a, b := connect(t, net, "a"), connect(t, net, "b")
	var want []string
	var names [][]byte
	for i := range 5 {
		want = append(want, fmt.Sprint(i, strings.Repeat("x", pageBytes/3)))
		names = append(names, []byte(want[i]))
		subscribe(b, Channel, want...)
	}
	if got, err := a.ClusterNames(t.Context(), Channel, nil); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %d names, %v", len(got), err)
	}
	if got, err := a.ClusterMembers(t.Context(), Channel, names); err != nil || !slices.Equal(got, []int{5, 4, 3, 2, 1}) {
		t.Errorf("subscriber counts: %v, %v", got, err)
	}
	if n := net.Calls.Load(); n != 6 {
		t.Errorf("%d RPCs, want three for each query", n)
	}
}

func TestWireFormat(t *testing.T) {
	rpctest.GoldenUnframed(t, publishRequest(appendMessage(nil, &Message{Shard: true, Channel: []byte("c"), Payload: []byte("p")}, nil)), "01 0163 0170")
	rpctest.GoldenUnframed(t, batch{7, 2, Loss{true, []byte("c")}, publishRequest("\x00\x01c\x01p")}, "07 02 01 0163 00 0163 0170")
	origin := &op.Origin{From: "a", To: "b", Epoch: 3, Term: 4}
	event := &Message{Channel: []byte("c"), Payload: []byte("p"), Origin: origin}
	rpctest.GoldenUnframed(t, publishRequest(appendMessage(appendMessage(nil, event, nil), event, origin)), "02 0161 0162 03 04 0163 0170 03 0163 0170")
	rpctest.Golden(t, *origin, "0161 0162 03 04")
	rpctest.Golden(t, undeliveredResponse{any: true}, "01")
	rpctest.Golden(t, namesRequest{kind: Shard, match: []byte("*"), from: "a"}, "02 00 012a 0161")
	rpctest.Golden(t, namesResponse{names: []string{"a"}, next: "b"}, "01 0161 0162")
	rpctest.Golden(t, membersRequest{kind: Shard, names: [][]byte{[]byte("a")}}, "02 01 0161")
	rpctest.Golden(t, membersResponse{0, 300}, "02 00 ac02")
}

// A restart loses the numbers of the batches that the node has delivered.
func TestRestartedNodeIgnoresOldBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b")
		a, repeat := connect(t, net, "a"), net.Record()
		connect(t, net, "b")
		a.Publish(Message{Channel: []byte("c"), Payload: []byte("old")})
		synctest.Wait()
		var got []string
		s := connect(t, net, "b").Subscriber(func(m *Message, _ []byte) { got = append(got, string(m.Payload)) })
		s.Subscribe(Channel, []byte("c"))
		repeat(t.Context())
		a.Publish(Message{Channel: []byte("c"), Payload: []byte("new")})
		synctest.Wait()
		if !slices.Equal(got, []string{"new"}) {
			t.Errorf("the subscriber has received %q", got)
		}
	})
}
