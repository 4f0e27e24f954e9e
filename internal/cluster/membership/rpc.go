package membership

import (
	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var (
	joinRPC    = rpc.NewJSONMethod[joinRequest, joinResponse](rpc.Join)
	leadersRPC = rpc.NewMethod[leadersRequest, leadersResponse](rpc.Leaders)
	probeRPC   = rpc.NewJSONMethod[probeRequest, probeResponse](rpc.BootstrapProbe)
	voteRPC    = rpc.NewJSONMethod[voteRequest, peer](rpc.BootstrapVote)
)

// peer identifies a node that may have no cluster yet. Like the other bootstrap messages, it is JSON.
type peer struct{ ID, PeerAddr string }

// probeRequest asks whether a node is empty.
type probeRequest struct{ From peer }

type probeResponse struct {
	Node    peer
	Empty   bool     // the node belongs to no cluster and is not creating one
	Expect  int      // its bootstrap-expect
	Probers []string // the peer addresses of the nodes that have recently probed it

	addr string // the address that was probed; not sent
}

// voteRequest asks a node to agree that Candidate creates a cluster. The response is the voter.
type voteRequest struct {
	Candidate peer
	View      []peer
}

// joinRequest describes the node that asks to join, or that has new addresses. It is JSON.
type joinRequest struct {
	placement.Node
	// MaxVersion is the highest cluster version that the node's build supports.
	MaxVersion op.ClusterVersion `json:",omitempty"`
}

// joinResponse holds the encoded cluster state that includes the node.
type joinResponse struct{ state []byte }

func (m *joinResponse) Append(b []byte) []byte  { return append(b, m.state...) }
func (m *joinResponse) Decode(d *codec.Decoder) { m.state = d.Take(len(d.Rest())) }

// leadersRequest asks which partitions a node leads. If transferee is set, a node that is shutting
// down refuses the request.
type leadersRequest struct{ transferee bool }

func (m *leadersRequest) Append(b []byte) []byte {
	if m.transferee {
		return append(b, 1)
	}
	return b
}

func (m *leadersRequest) Decode(d *codec.Decoder) { m.transferee = len(d.Take(len(d.Rest()))) > 0 }

// leadersResponse lists partition IDs, without a length prefix.
type leadersResponse []uint32

func (m *leadersResponse) Append(b []byte) []byte {
	for _, id := range *m {
		b = codec.AppendUint(b, uint64(id))
	}
	return b
}

func (m *leadersResponse) Decode(d *codec.Decoder) {
	for d.More() {
		*m = append(*m, d.Uint32())
	}
}
