package tso

import (
	"testing"

	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
)

// Nodes of different versions exchange these bytes.
func TestWireFormat(t *testing.T) {
	rpctest.GoldenUnframed(t, timestampsRequest{count: 300, voter: rpc.Raw("ab")}, "ac02 6162")
	rpctest.Golden(t, timestampsResponse{first: 300}, "ac02")
	rpctest.GoldenUnframed(t, timestampsResponse{first: 300, term: 2}, "ac02 02")
	rpctest.GoldenUnframed(t, unconfirmedResponse{first: 300, term: 2, voters: []string{"a", "b"}}, "ac02 02 0161 0162")
	rpctest.Golden(t, wallClockRequest{}, "")
	rpctest.GoldenUnframed(t, wallClockRequest{now: 300}, "ac02")
	rpctest.Golden(t, witnessQuery{group: 1, term: 2}, "01 02")
	rpctest.Golden(t, record{seen: 300, age: unknownAge, reserved: 5, complete: true}, "ac02 01 05 01")
}
