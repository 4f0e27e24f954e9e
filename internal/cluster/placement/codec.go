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
	w := stateWire{Wire: &codec.Wire{Out: make([]byte, 0, 64+64*len(s.Nodes)+16*len(s.Ranges))}}
	w.fillTable(s)
	w.state(s)
	return w.Out
}

// Decode decodes and validates a State. It does not retain b.
func Decode(b []byte) (*State, error) {
	if len(b) == 0 {
		return nil, ErrFormat
	}
	if b[0] < stateFormatV1 || b[0] > stateFormat {
		return nil, fmt.Errorf("%w: it has format %d and this version supports up to format %d; upgrade this node", ErrFormat, b[0], stateFormat)
	}
	s, w := &State{}, stateWire{Wire: new(codec.Decoding(bytes.Clone(b)))}
	w.state(s)
	if w.In.End() != nil {
		return nil, ErrFormat
	}
	for i := 1; i < len(s.Ranges); i++ {
		s.Ranges[i-1].To = s.Ranges[i].From
	}
	return s, s.Validate()
}

// stateWire encodes or decodes a State.
type stateWire struct {
	*codec.Wire
	table   []string       // The node IDs.
	indexes map[string]int // Indexes in table, when encoding.
}

// fillTable lists the nodes, then the bootstrap peers that are no longer among them.
func (w *stateWire) fillTable(s *State) {
	w.indexes = make(map[string]int, len(s.Nodes))
	add := func(id string) {
		if _, ok := w.indexes[id]; !ok {
			w.indexes[id] = len(w.table)
			w.table = append(w.table, id)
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
}

func (w *stateWire) state(s *State) {
	format := byte(stateFormat)
	if s.Version < op.V2 {
		format = stateFormatV1
	}
	w.Byte(&format)
	w.Text(&s.ClusterID)
	w.Value(&w.table)
	codec.UintMax(w.Wire, &s.Replication, MaxReplicas)
	codec.Uint(w.Wire, &s.NextID)
	codec.List(w.Wire, &s.Nodes, w.node)
	w.refs(&s.MetaVoters)
	codec.List(w.Wire, &s.Ranges, w.oneRange)
	codec.UintMax(w.Wire, &s.MinRanges, MaxRanges)
	codec.List(w.Wire, &s.Changes, w.change)
	codec.List(w.Wire, &s.Cooldowns, w.cooldown)
	if format > stateFormatV1 {
		codec.UintMax(w.Wire, &s.Version, uint64(op.Newest))
	}
}

func (w *stateWire) node(n *Node) {
	w.ref(&n.ID, required)
	for _, text := range []*string{&n.Name, &n.PeerAddr, &n.ClientAddr, &n.ClusterAddr, &n.Zone} {
		w.Text(text)
	}
	codec.UintMax(w.Wire, &n.Status, uint64(Left))
	codec.UintMax(w.Wire, &n.DrainTotal, MaxRanges+1)
	codec.Uint(w.Wire, &n.Departed)
}

func (w *stateWire) oneRange(r *Range) {
	codec.Uint(w.Wire, &r.ID)
	codec.Uint(w.Wire, &r.Epoch)
	w.Value(&r.From)
	codec.UintMax(w.Wire, &r.Replication, MaxReplicas)
	w.refs(&r.Replicas)
	w.refs(&r.BootstrapPeers)
}

func (w *stateWire) change(c *Change) {
	codec.UintMax(w.Wire, &c.Kind, uint64(Cancel))
	codec.Uint(w.Wire, &c.Range)
	codec.Uint(w.Wire, &c.Other)
	codec.Uint(w.Wire, &c.Began)
	w.Bool(&c.Cancel)
	w.Value(&c.At)
	w.ref(&c.From, optional)
	w.ref(&c.To, optional)
}

func (w *stateWire) cooldown(c *Cooldown) {
	codec.Uint(w.Wire, &c.Range)
	codec.Uint(w.Wire, &c.Until)
	w.ref(&c.Node, optional)
}

func (w *stateWire) refs(ids *[]string) {
	codec.List(w.Wire, ids, func(id *string) { w.ref(id, required) })
	w.Require(len(*ids) <= MaxReplicas)
}

// The number that refers to the first node of the table. An optional reference uses 0 for none.
const (
	required = 0
	optional = 1
)

// ref visits a reference to a node.
func (w *stateWire) ref(id *string, first int) {
	number := 0
	if *id != "" {
		number = first + w.indexes[*id]
	}
	codec.UintMax(w.Wire, &number, uint64(len(w.table)))
	w.Require(number-first < len(w.table))
	if w.Decoding && !w.In.Bad() && number >= first {
		*id = w.table[number-first]
	}
}
