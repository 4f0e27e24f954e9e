package membership

import (
	"testing"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
)

// The expected bytes come from the encoders of the released build.
func TestWireFormat(t *testing.T) {
	rpctest.GoldenJSON(t,
		joinRequest{ID: "a", Name: "n", PeerAddr: "p:1", ClientAddr: "c:1", ClusterAddr: "k:1", Zone: "z", Status: placement.Active},
		`{"ID":"a","Name":"n","PeerAddr":"p:1","ClientAddr":"c:1","ClusterAddr":"k:1","Zone":"z","Status":1,"Relieve":0,"Departed":0}`)
	rpctest.GoldenUnframed(t, joinResponse{1, 2}, "0102")
	rpctest.GoldenUnframed(t, leadersRequest{}, "")
	rpctest.GoldenUnframed(t, leadersRequest{transferee: true}, "01")
	rpctest.GoldenUnframed(t, rpc.Empty{}, "") // Release 1.9.0 decodes the response as an empty list.
}
