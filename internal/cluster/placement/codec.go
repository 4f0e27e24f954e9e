package placement

import (
	"bytes"
	"errors"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
)

// stateFormat is the first byte of an encoded State. A table of all node IDs comes first, and the
// rest refers to nodes by their index in it. The end of a range is not stored, because the next
// range begins there. Integers are varints; strings and lists are length-prefixed.
// Format 3 ends with the cluster version, and is written from cluster version 2 on.
const (
	stateFormatV1 = 2
	stateFormat   = 3
)

// ErrFormat reports that bytes are not an encoded State, or come from a newer version.
var ErrFormat = errors.New("placement: cannot decode the cluster state")

// Encode returns the stored form of s, which must be valid.
func (s *State) Encode() []byte {
	w := writer{b: make([]byte, 0, 64+64*len(s.Nodes)+16*len(s.Ranges)), indexes: make(map[string]int, len(s.Nodes))}
	w.b = append(w.b, stateFormatV1)
	w.text(s.ClusterID)
	w.ids(s)
	w.uint(uint64(s.Replication), uint64(s.NextID))
	w.nodes(s)
	w.refs(s.MetaVoters)
	w.uint(uint64(len(s.Ranges)))
	for i := range s.Ranges {
		w.oneRange(&s.Ranges[i])
	}
	w.uint(uint64(s.MinRanges))
	w.changes(s.Changes)
	w.cooldowns(s.Cooldowns)
	if s.Version >= op.V2 {
		w.b[0] = stateFormat
		w.uint(uint64(s.Version))
	}
	return w.b
}

type writer struct {
	b       []byte
	indexes map[string]int // Indexes in the table of node IDs.
}

func (w *writer) uint(values ...uint64) { w.b = codec.AppendUint(w.b, values...) }
func (w *writer) text(t string)         { w.b = codec.AppendBytes(w.b, t) }

// ids writes the table: the nodes, then the bootstrap peers that are no longer among them.
func (w *writer) ids(s *State) {
	var table []string
	add := func(id string) {
		if _, ok := w.indexes[id]; !ok {
			w.indexes[id] = len(table)
			table = append(table, id)
		}
	}
	for i := range s.Nodes {
		add(s.Nodes[i].ID)
	}
	for i := range s.Ranges {
		for _, id := range s.Ranges[i].BootstrapPeers {
			add(id)
		}
	}
	w.uint(uint64(len(table)))
	for _, id := range table {
		w.text(id)
	}
}

func (w *writer) nodes(s *State) {
	w.uint(uint64(len(s.Nodes)))
	for i := range s.Nodes {
		n := &s.Nodes[i]
		w.uint(uint64(w.indexes[n.ID]))
		for _, t := range []string{n.Name, n.PeerAddr, n.ClientAddr, n.ClusterAddr, n.Zone} {
			w.text(t)
		}
		w.uint(uint64(n.Status), uint64(n.DrainTotal), uint64(n.Departed))
	}
}

func (w *writer) refs(ids []string) {
	w.uint(uint64(len(ids)))
	for _, id := range ids {
		w.uint(uint64(w.indexes[id]))
	}
}

func (w *writer) oneRange(r *Range) {
	w.uint(uint64(r.ID), r.Epoch)
	w.b = op.AppendPosition(w.b, r.From)
	w.uint(uint64(r.Replication))
	w.refs(r.Replicas)
	w.refs(r.BootstrapPeers)
}

func (w *writer) changes(all []Change) {
	w.uint(uint64(len(all)))
	for _, c := range all {
		w.uint(uint64(c.Kind), uint64(c.Range), uint64(c.Other), uint64(c.Began), uint64(boolToInt(c.Cancel)))
		w.b = op.AppendPosition(w.b, c.At)
		w.ref(c.From)
		w.ref(c.To)
	}
}

// ref writes an optional node.
func (w *writer) ref(id string) {
	if id == "" {
		w.uint(0)
		return
	}
	w.uint(uint64(w.indexes[id]) + 1)
}

func (w *writer) cooldowns(all []Cooldown) {
	w.uint(uint64(len(all)))
	for _, c := range all {
		w.uint(uint64(c.Range), uint64(c.Until))
		w.ref(c.Node)
	}
}

// Decode decodes and validates a State. It does not retain b.
func Decode(b []byte) (*State, error) {
	if len(b) == 0 {
		return nil, ErrFormat
	}
	if b[0] < stateFormatV1 || b[0] > stateFormat {
		return nil, fmt.Errorf("%w: it has format %d and this version supports up to format %d; upgrade this node", ErrFormat, b[0], stateFormat)
	}
	r := reader{Decoder: codec.NewDecoder(bytes.Clone(b[1:]))}
	s := r.state()
	r.inFlight(s)
	if b[0] > stateFormatV1 {
		s.Version = op.ClusterVersion(r.small(int(op.Newest)))
	}
	if r.End() != nil {
		return nil, ErrFormat
	}
	return s, s.Validate()
}

type reader struct {
	*codec.Decoder
	table []string
}

func (r *reader) small(limit int) int { return int(r.UintMax(uint64(limit))) }

func (r *reader) state() *State {
	s := &State{ClusterID: r.Text()}
	for range r.List() {
		r.table = append(r.table, r.Text())
	}
	s.Replication, s.NextID = r.small(MaxReplicas), r.Uint32()
	for range r.List() {
		s.Nodes = append(s.Nodes, r.node())
	}
	s.MetaVoters = r.refs(MaxReplicas)
	for i := range r.List() {
		s.Ranges = append(s.Ranges, r.oneRange())
		if i > 0 {
			s.Ranges[i-1].To = s.Ranges[i].From
		}
	}
	return s
}

func (r *reader) inFlight(s *State) {
	s.MinRanges = r.small(MaxRanges)
	for range r.List() {
		c := Change{Kind: StepKind(r.small(int(Cancel))), Range: r.Uint32(), Other: r.Uint32(), Began: op.Timestamp(r.Uint()), Cancel: r.small(1) == 1}
		c.At, c.From, c.To = op.ReadPosition(r.Decoder), r.orNone(), r.orNone()
		s.Changes = append(s.Changes, c)
	}
	for range r.List() {
		s.Cooldowns = append(s.Cooldowns, Cooldown{Range: r.Uint32(), Until: op.Timestamp(r.Uint()), Node: r.orNone()})
	}
}

func (r *reader) node() Node {
	return Node{ID: r.ref(), Name: r.Text(), PeerAddr: r.Text(), ClientAddr: r.Text(), ClusterAddr: r.Text(), Zone: r.Text(),
		Status: NodeStatus(r.small(int(Left))), DrainTotal: r.small(MaxRanges + 1), Departed: r.Uint32()}
}

func (r *reader) ref() string { return r.entry(r.Uint()) }

func (r *reader) entry(at uint64) string {
	if at >= uint64(len(r.table)) {
		r.Fail()
		return ""
	}
	return r.table[at]
}

// orNone reads an optional node.
func (r *reader) orNone() string {
	if at := r.Uint(); at > 0 {
		return r.entry(at - 1)
	}
	return ""
}

func (r *reader) refs(most int) (ids []string) {
	n := r.small(most)
	if n > 0 {
		ids = make([]string, 0, n)
	}
	for range n {
		ids = append(ids, r.ref())
	}
	return ids
}

func (r *reader) oneRange() Range {
	return Range{ID: r.Uint32(), Epoch: r.Uint(), From: op.ReadPosition(r.Decoder), Replication: r.small(MaxReplicas),
		Replicas: r.refs(MaxReplicas), BootstrapPeers: r.refs(MaxReplicas)}
}
