package coord

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// statusTimeout is the time after which a node that has not replied is treated as down.
const statusTimeout = 2 * time.Second

// The request of statusRPC is the start timestamp of a transaction.
// Late copy: it only reads.
var statusRPC = rpc.NewMethod[rpc.Uint, statusResponse](rpc.TxnStatus)

type statusResponse Status

func (m *statusResponse) Valid() bool { return m.State <= op.TxnAborted }

// PeerStatus exchanges the status of interactive transactions between the coordinators of a
// cluster. It exists before the local Coordinator does, because RPCs arrive while the node starts.
type PeerStatus struct {
	peers rpc.Peers
	local atomic.Pointer[Coordinator]
}

// NewPeerStatus returns a PeerStatus and registers its RPC handler. It reports every transaction as
// unknown until SetLocal is called.
func NewPeerStatus(peers rpc.Peers) *PeerStatus {
	p := &PeerStatus{peers: peers}
	statusRPC.Handle(peers.Endpoint, p.handle)
	return p
}

// SetLocal sets the coordinator whose transactions are reported to other nodes.
func (p *PeerStatus) SetLocal(c *Coordinator) { p.local.Store(c) }

func (p *PeerStatus) handle(_ context.Context, start rpc.Uint) (s statusResponse, _ error) {
	if c := p.local.Load(); c != nil {
		s = statusResponse(c.LocalStatus(op.Timestamp(start)))
	}
	return s, nil
}

// Remote implements Options.RemoteStatus. It treats an unreachable or slow node as not knowing the
// transaction. It returns an error for a failed or malformed reply, because that node may know it.
func (p *PeerStatus) Remote(ctx context.Context, start op.Timestamp) (found Status, failed error) {
	for s, err := range statusRPC.Broadcast(ctx, p.peers, statusTimeout, rpc.Uint(start)) {
		var remote *rpc.RemoteError
		switch {
		case errors.As(err, &remote) || errors.Is(err, rpc.ErrBadResponse):
			failed = errors.Join(failed, err)
		case s.State != 0:
			found = Status(s)
		}
	}
	return found, errors.Join(failed, ctx.Err())
}
