package nodestatus

import (
	"slices"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var statusRPC = rpc.NewMethod[statusRequest, statusResponse](rpc.NodeStatus)

// statusRequest asks for the changes of a node's status since a version.
type statusRequest struct{ since version }

// statusResponse holds the changes that lead from sequence number since to version. On the wire, a
// table of node IDs precedes the reports, which refer to members by their index in it.
type statusResponse struct {
	version version
	full    bool // the response replaces the whole cached status
	since   uint64
	stats   nodeStats
	changed []placement.ReplicaReport
	removed []uint32
}

// Flags of a replica's report.
const (
	flagLeads = 1 << iota
	flagLoad  // load and size follow the members
	flagEmpty
)

// Flags in the low bits of a member's index.
const (
	flagVoter = 1 << iota
	flagCaughtUp
	flagLive
	memberShift = iota
)

func flagIf(set bool, flag uint64) uint64 {
	if set {
		return flag
	}
	return 0
}

func init() { codec.RegisterPair((*statusResponse).encode, (*statusResponse).decode) }

func (m *statusResponse) encode(b []byte) []byte {
	var table, reports []byte
	index := map[string]uint64{}
	for i := range m.changed {
		r := &m.changed[i]
		flags := flagIf(r.Leads, flagLeads) | flagIf(r.Measured > 0, flagLoad) | flagIf(r.Empty, flagEmpty)
		reports = codec.AppendUint(reports, uint64(r.Range), flags, r.Term, r.Applied, uint64(len(r.Members)))
		for _, p := range r.Members {
			if _, ok := index[p.ID]; !ok {
				index[p.ID] = uint64(len(index))
				table = codec.AppendBytes(table, p.ID)
			}
			flags := flagIf(p.Voter, flagVoter) | flagIf(p.CaughtUp, flagCaughtUp) | flagIf(p.Live, flagLive)
			reports = codec.AppendUint(reports, index[p.ID]<<memberShift|flags)
		}
		if r.Measured > 0 {
			reports = codec.AppendUint(reports, uint64(max(1, r.Measured.Milliseconds())), r.Bytes, r.OpsPerSec, r.WritesPerSec)
			reports = op.AppendPosition(op.AppendPosition(reports, r.HalfLoad), r.HalfSize)
		}
	}
	b = codec.AppendBool(codec.AppendUint(b, m.version.incarnation, m.version.seq), m.full)
	b = codec.AppendUint(b, m.since, m.stats.diskUsed, m.stats.diskFree, m.stats.opsPerSec)
	b = append(codec.AppendUint(b, uint64(len(index))), table...)
	b = append(codec.AppendUint(b, uint64(len(m.changed))), reports...)
	b = codec.AppendUint(b, uint64(len(m.removed)))
	for _, id := range m.removed {
		b = codec.AppendUint(b, uint64(id))
	}
	return b
}

func (m *statusResponse) decode(d *codec.Decoder) {
	m.version, m.full, m.since = version{d.Uint(), d.Uint()}, d.Bool(), d.Uint()
	m.stats = nodeStats{d.Uint(), d.Uint(), d.Uint()}
	var nodes []string
	for range d.List() {
		nodes = append(nodes, d.Text())
	}
	for range d.List() {
		m.changed = append(m.changed, decodeReport(d, nodes))
	}
	for range d.List() {
		m.removed = append(m.removed, d.Uint32())
	}
}

func decodeReport(d *codec.Decoder, nodes []string) (r placement.ReplicaReport) {
	r.Range = d.Uint32()
	flags := d.Uint()
	r.Leads, r.Empty = flags&flagLeads != 0, flags&flagEmpty != 0
	r.Term, r.Applied = d.Uint(), d.Uint()
	for range d.List() {
		v := d.Uint()
		if v>>memberShift >= uint64(len(nodes)) {
			d.Fail()
			return r
		}
		r.Members = append(r.Members, placement.Member{
			ID: nodes[v>>memberShift], Voter: v&flagVoter != 0, CaughtUp: v&flagCaughtUp != 0, Live: v&flagLive != 0,
		})
	}
	if flags&flagLoad != 0 {
		r.Measured = max(1, time.Duration(d.Uint())*time.Millisecond)
		r.Bytes, r.OpsPerSec, r.WritesPerSec = d.Uint(), d.Uint(), d.Uint()
		r.HalfLoad, r.HalfSize = op.ReadPosition(d), op.ReadPosition(d)
		// The report is cached, and must not alias the response.
		r.HalfLoad.Name, r.HalfSize.Name = slices.Clone(r.HalfLoad.Name), slices.Clone(r.HalfSize.Name)
	}
	return r
}
