package coord

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

func TestStatusWireFormat(t *testing.T) {
	rpctest.Golden(t, statusResponse{}, "00 00")
	rpctest.Golden(t, statusResponse{State: op.TxnCommitted, At: 300}, "02 ac02")
}

// A node that is down or starting knows no transaction. A failed or malformed reply is an error.
func TestPeerStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b", "dead", "frozen")
		a, b := NewPeerStatus(net.Start("a")), NewPeerStatus(net.Start("b"))
		net.Freeze("frozen")
		if got, err := a.Remote(t.Context(), 7); got != (Status{}) || err != nil {
			t.Errorf("from a starting node: %+v, %v", got, err)
		}
		c := &Coordinator{}
		c.txns.outcomes = map[op.TxnID]outcome{7: {Status: committedAt(9)}}
		b.SetLocal(c)
		if got, err := a.Remote(t.Context(), 7); got != (Status{op.TxnCommitted, 9}) || err != nil {
			t.Errorf("from the transaction's node: %+v, %v", got, err)
		}
		for _, reply := range [][]byte{nil, {1}, {9, 0}, {2, 0x80}, {2, 1, 1}} {
			rpctest.Handle(net.Start("b").Endpoint, rpc.TxnStatus, func(context.Context, []byte) ([]byte, error) {
				if reply == nil {
					return nil, errors.New("failed")
				}
				return reply, nil
			})
			if got, err := a.Remote(t.Context(), 7); err == nil {
				t.Errorf("reply %v was accepted as %+v", reply, got)
			}
		}
	})
}
