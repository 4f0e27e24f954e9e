package nodestatus

import (
	"kahuna/internal/base/codec"
	"kahuna/internal/net/rpc"
)

var summaryRPC = rpc.NewMethod[summaryRequest, summaryResponse](rpc.ClusterSummary)

// summaryRequest asks for the changes of the meta leader's Summary since a version.
type summaryRequest = statusRequest

// summaryResponse holds the groups that changed. On the wire, a table of node IDs precedes the
// groups, which refer to nodes by their index in it. A group without a leader refers to the empty
// ID.
type summaryResponse struct {
	version version
	full    bool // changed holds all groups
	silent  []string
	changed []Group
}

func init() { codec.RegisterPair((*summaryResponse).encode, (*summaryResponse).decode) }

func (m *summaryResponse) encode(b []byte) []byte {
	var table, groups []byte
	indexes := map[string]uint64{}
	index := func(node string) uint64 {
		if _, ok := indexes[node]; !ok {
			indexes[node] = uint64(len(indexes))
			table = codec.AppendBytes(table, node)
		}
		return indexes[node]
	}
	for _, g := range m.changed {
		groups = codec.AppendUint(groups, uint64(g.ID), index(g.Leader), g.Term, g.Bytes, g.OpsPerSec, uint64(len(g.Voters)))
		for _, v := range g.Voters {
			groups = codec.AppendUint(groups, index(v.Node), flagIf(v.Reachable, flagLive)|flagIf(v.CaughtUp, flagCaughtUp), v.Lag)
		}
	}
	b = codec.AppendBool(codec.AppendUint(b, m.version.incarnation, m.version.seq), m.full)
	b = codec.AppendUint(b, uint64(len(m.silent)))
	for _, node := range m.silent {
		b = codec.AppendBytes(b, node)
	}
	b = append(codec.AppendUint(b, uint64(len(indexes))), table...)
	return append(codec.AppendUint(b, uint64(len(m.changed))), groups...)
}

func (m *summaryResponse) decode(d *codec.Decoder) {
	m.version, m.full = version{d.Uint(), d.Uint()}, d.Bool()
	for range d.List() {
		m.silent = append(m.silent, d.Text())
	}
	var table []string
	for range d.List() {
		table = append(table, d.Text())
	}
	node := func() string {
		if index := d.Uint(); index < uint64(len(table)) {
			return table[index]
		}
		d.Fail()
		return ""
	}
	for range d.List() {
		g := Group{ID: d.Uint32(), Leader: node(), Term: d.Uint(), Bytes: d.Uint(), OpsPerSec: d.Uint()}
		for range d.List() {
			id, flags := node(), d.Uint()
			g.Voters = append(g.Voters, Voter{Node: id, Reachable: flags&flagLive != 0, CaughtUp: flags&flagCaughtUp != 0, Lag: d.Uint()})
		}
		m.changed = append(m.changed, g)
	}
}
