package tso

import (
	"testing"

	"kahuna/internal/guard"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

// Nodes of different versions exchange these bytes.
func TestWireFormat(t *testing.T) {
	notice := guard.Notice{Announcements: []guard.Announcement{{Cell: 7, Offset: 3}}, Everything: true, Asked: []op.Cell{8, 9}}
	rpctest.GoldenUnframed(t, timestampsRequest{request{300, notice}, rpc.Raw("ab")}, "ac02 01 07 03 01 02 08 09 6162")
	rpctest.Golden(t, grant{300, 2, []op.Timestamp{4, 5}}, "ac02 02 02 04 05")
	rpctest.GoldenUnframed(t, unconfirmedResponse{grant{first: 300, term: 2}, []string{"a", "b"}}, "ac02 02 00 0161 0162")
	rpctest.Golden(t, wallClockRequest{}, "")
	rpctest.GoldenUnframed(t, wallClockRequest{now: 300}, "ac02")
	rpctest.Golden(t, witnessQuery{group: 1, term: 2}, "01 02")
	rpctest.Golden(t, record{seen: 300, age: unknownAge, reserved: 5, complete: true}, "ac02 01 05 01")
}
