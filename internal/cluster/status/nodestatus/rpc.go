package nodestatus

import (
	"slices"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
)

var (
	// Late copy: it only reads.
	statusRPC = rpc.NewMethod[statusRequest, statusResponse](rpc.NodeStatus)
	// Late copy: it only reads.
	summaryRPC = rpc.NewMethod[statusRequest, summaryResponse](rpc.ClusterSummary)
)

// statusRequest asks for the changes of a node's status, or of the Summary, since a version.
type statusRequest struct{ since version }

// statusResponse holds the changes that lead from sequence number since to version.
type statusResponse struct {
	version version
	full    bool // the response replaces the whole cached status
	since   uint64
	stats   nodeStats
	changed []placement.ReplicaReport
	removed []uint32
	own     ownVerdicts `codec:"omitempty"`
}

// ownVerdicts is what a node has found out about itself.
type ownVerdicts struct {
	speed            diskSpeed
	optionalVerdicts `codec:"omitempty"`
}

// optionalVerdicts is the end of ownVerdicts, which is not sent if it is zero.
type optionalVerdicts struct {
	failure      leaderFailure
	timeVerdicts `codec:"omitempty"`
}

// timeVerdicts is the end of optionalVerdicts, which is not sent if it is zero.
type timeVerdicts struct {
	// quorumRoundTrip is the time in which the node reaches a majority. It is 0 until the node has measured it.
	quorumRoundTrip time.Duration
	slowerDisk      bool `codec:"omitempty"`
}

// summaryResponse holds the groups that changed.
type summaryResponse struct {
	version version
	full    bool // changed holds all groups
	silent  []string
	changed []Group
}

func init() {
	registerList(listWire.report)
	registerList(listWire.group)
}

// listWire visits the elements of a list that a table of node IDs precedes.
type listWire struct{ *placement.TableWire }

// registerList sets the encoding of []T.
func registerList[T any](visit func(listWire, *T)) {
	codec.Register(func(w *codec.Wire, list *[]T) {
		placement.WithNodeTable(w, func(w *placement.TableWire) {
			codec.List(w.Wire, list, func(element *T) { visit(listWire{w}, element) })
		})
	})
}

func (w listWire) report(r *placement.ReplicaReport) {
	hasLoad := r.Measured > 0
	codec.Uint(w.Wire, &r.Range)
	w.packed(0, &r.Leads, &hasLoad, &r.Empty, &r.Stuck)
	codec.Uint(w.Wire, &r.Term)
	codec.Uint(w.Wire, &r.Applied)
	codec.List(w.Wire, &r.Members, func(m *placement.Member) { w.node(&m.ID, &m.Voter, &m.CaughtUp, &m.Live) })
	if !hasLoad {
		return
	}
	milli := uint64(max(1, r.Measured.Milliseconds()))
	for _, field := range []*uint64{&milli, &r.Bytes, &r.OpsPerSec, &r.WritesPerSec} {
		codec.Uint(w.Wire, field)
	}
	w.Value(&r.HalfLoad)
	w.Value(&r.HalfSize)
	if w.Decoding {
		r.Measured = max(1, time.Duration(milli)*time.Millisecond)
		// The report is cached, and must not alias the response.
		r.HalfLoad.Name, r.HalfSize.Name = slices.Clone(r.HalfLoad.Name), slices.Clone(r.HalfSize.Name)
	}
}

func (w listWire) group(g *Group) {
	codec.Uint(w.Wire, &g.ID)
	w.node(&g.Leader) // A group without a leader refers to the empty ID.
	codec.Uint(w.Wire, &g.Term)
	codec.Uint(w.Wire, &g.Bytes)
	codec.Uint(w.Wire, &g.OpsPerSec)
	codec.List(w.Wire, &g.Voters, func(v *Voter) {
		w.node(&v.Node)
		w.packed(0, &v.DiskFull, &v.CaughtUp, &v.Reachable, &g.Stuck) // The group has no spare bits of its own.
		codec.Uint(w.Wire, &v.Lag)
	})
}

// node visits the index of a node, packed with flags.
func (w listWire) node(id *string, flags ...*bool) {
	index := w.packed(w.Index(*id), flags...)
	w.Resolve(id, index)
}

// packed visits a uvarint that has the flags in its lowest bits and a number above them. It returns
// the number.
func (w listWire) packed(number uint64, flags ...*bool) uint64 {
	bits := number << len(flags)
	for i, set := range flags {
		if *set {
			bits |= 1 << i
		}
	}
	codec.Uint(w.Wire, &bits)
	if w.Decoding {
		for i, set := range flags {
			*set = bits&(1<<i) != 0
		}
	}
	return bits >> len(flags)
}
