package membership

import (
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var (
	// Late copy: it changes nothing unless the node confirms that it still has that description (see confirm).
	joinRPC = rpc.NewJSONMethod[joinRequest, joinResponse](rpc.Join)
	// Late copy: it only reads.
	leadersRPC = rpc.NewMethod[leadersRequest, rpc.Empty](rpc.Leaders)
	// Late copy: it is a hint that makes an empty node probe the sender for proberTTL, which can only delay a
	// bootstrap.
	probeRPC = rpc.NewJSONMethod[probeRequest, probeResponse](rpc.BootstrapProbe)
	// Late copy: it names the voter, and is idempotent. A further vote can only bar a candidate, and the invariant
	// of bootstrapper holds for any order of votes.
	voteRPC = rpc.NewJSONMethod[voteRequest, peer](rpc.BootstrapVote)
	// Late copy: it only reads.
	describeRPC = rpc.NewJSONMethod[rpc.Empty, placement.Node](rpc.DescribeNode)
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
type joinResponse = rpc.Raw

// leadersRequest asks whether a node responds. If transferee is set, a node that is shutting
// down refuses the request.
type leadersRequest struct {
	transferee bool `codec:"omitempty"`
}
