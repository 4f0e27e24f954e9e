package invalidation

import (
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Released builds send and expect these bytes.
func TestWireFormat(t *testing.T) {
	rpctest.Golden(t, pollRequest{longpoll.ID{Node: "a", Number: 300}, true, 123456, pollTimeout}, "0161ac02 01 c0c407 f403")
	proofs := []partition.LeadershipProof{{Partition: 3, Term: 200, From: op.Position{Slot: 7, Name: []byte("m")}}}
	rpctest.Golden(t, pollResponse{keys: []string{"k"}, proved: true, requestedAt: 123456, proofs: proofs},
		"00 01 016b00 01 c0c407 01 03 c801 07016d 0000")
	rpctest.Golden(t, pollResponse{overflow: true}, "01 00 00")
}

// The listener would never learn of the keys in the response to a copy.
func TestCopyOfAPollTakesNoKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b")
		a, repeat := net.Start("a").Endpoint, net.Record()
		s := New("b", Deps{Endpoint: net.Start("b").Endpoint, Mono: func() time.Duration { return 0 }, Replicas: func() []*partition.Replica { return nil }})
		defer s.Close()
		poll := func(first bool) []string {
			resp, err := pollMethod.Call(t.Context(), a, "b", time.Minute, pollRequest{session: longpoll.ID{Node: "a"}, first: first, timeout: pollTimeout})
			if err != nil {
				t.Error(err)
			}
			return resp.keys
		}
		poll(true)
		s.Observe([]mvcc.Change{{Name: op.Key([]byte("k"))}})
		repeat(t.Context())
		if keys := poll(false); len(keys) != 1 {
			t.Errorf("the poll returned %q", keys)
		}
	})
}
