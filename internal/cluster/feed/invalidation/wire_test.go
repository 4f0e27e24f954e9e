package invalidation

import (
	"testing"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

// Released builds send and expect these bytes.
func TestWireFormat(t *testing.T) {
	rpctest.Golden(t, pollRequest{longpoll.ID{Node: "a", Number: 300}, true, 123456, pollTimeout}, "0161ac02 01 c0c407 f403")
	proofs := []partition.LeadershipProof{{Partition: 3, Term: 200, From: op.Position{Slot: 7, Name: []byte("m")}}}
	rpctest.Golden(t, pollResponse{keys: []string{"k"}, proved: true, requestedAt: 123456, proofs: proofs},
		"00 01 016b00 01 c0c407 01 03 c801 07016d 0000")
	rpctest.Golden(t, pollResponse{overflow: true}, "01 00 00")
}
