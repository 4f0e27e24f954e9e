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
// Format 3 ends with the cluster version, and is written from cluster version 2 on. Format 4 adds
// the leader zones, and is written only if there are some. Format 5 adds the Spreading, and is
// written only if there has been one.
const (
	stateFormatV1 = 2
	stateFormatV2 = 3
	stateFormatV5 = 4
	stateFormat   = 5
)

// ErrFormat reports that bytes are not an encoded State, or come from a newer version.
var ErrFormat = errors.New("placement: cannot decode the cluster state")

// Encode returns the stored form of s, which must be valid.
func (s *State) Encode() []byte {
	return codec.Encode(make([]byte, 0, 64+64*len(s.Nodes)+16*len(s.Ranges)), s.visit)
}

// Decode decodes and validates a State. It does not retain b.
func Decode(b []byte) (*State, error) {
	if len(b) == 0 {
		return nil, ErrFormat
	}
	if b[0] < stateFormatV1 || b[0] > stateFormat {
		return nil, fmt.Errorf("%w: it has format %d and this version supports up to format %d; upgrade this node", ErrFormat, b[0], stateFormat)
	}
	s, w := &State{}, codec.Decoding(bytes.Clone(b))
	s.visit(&w)
	if w.In.End() != nil {
		return nil, ErrFormat
	}
	for i := 1; i < len(s.Ranges); i++ {
		s.Ranges[i-1].To = s.Ranges[i].From
	}
	return s, s.Validate()
}

// TableWire encodes or decodes fields that refer to nodes by their index in a table of node IDs.
type TableWire struct {
	*codec.Wire
	table   []string          // In the order of the first references.
	indexes map[string]uint64 // Indexes in table, when encoding.
}

// WithNodeTable visits a table of node IDs, followed by the fields that refer to it.
func WithNodeTable(w *codec.Wire, fields func(*TableWire)) {
	t := &TableWire{Wire: w, indexes: map[string]uint64{}}
	if w.Decoding {
		w.Value(&t.table)
		fields(t)
		return
	}
	t.Wire = new(codec.Wire) // Encoding the fields fills the table.
	fields(t)
	w.Value(&t.table)
	w.Rest(&t.Out)
}

// Index returns the index of a node, which it adds to the table if necessary. It returns 0 when decoding.
func (w *TableWire) Index(id string) uint64 {
	index, listed := w.indexes[id]
	if !w.Decoding && !listed {
		index = uint64(len(w.table))
		w.indexes[id] = index
		w.table = append(w.table, id)
	}
	return index
}

// Resolve sets id to the node with a decoded index. It has no effect when encoding.
func (w *TableWire) Resolve(id *string, index uint64) {
	w.Require(index < uint64(len(w.table)))
	if w.Decoding && !w.In.Bad() {
		*id = w.table[index]
	}
}

func (s *State) visit(w *codec.Wire) {
	format := byte(stateFormat)
	switch {
	case s.Version < op.V2:
		format = stateFormatV1
	case s.Spreading.Hold > 0:
	case len(s.LeaderZones) > 0:
		format = stateFormatV5
	default:
		format = stateFormatV2
	}
	w.Byte(&format)
	w.Text(&s.ClusterID)
	WithNodeTable(w, func(w *TableWire) {
		codec.UintMax(w.Wire, &s.Replication, MaxReplicas)
		codec.Uint(w.Wire, &s.NextID)
		codec.List(w.Wire, &s.Nodes, w.node)
		w.refs(&s.MetaVoters)
		codec.List(w.Wire, &s.Ranges, w.oneRange)
		codec.UintMax(w.Wire, &s.MinRanges, MaxRanges)
		codec.List(w.Wire, &s.Changes, w.change)
		codec.List(w.Wire, &s.Cooldowns, w.cooldown)
	})
	if format > stateFormatV1 {
		codec.UintMax(w, &s.Version, uint64(op.Newest))
	}
	if format > stateFormatV2 {
		codec.List(w, &s.LeaderZones, w.Text)
		w.Require(len(s.LeaderZones) > 0 || format > stateFormatV5)
	}
	if format > stateFormatV5 {
		w.Bool(&s.Spreading.Active)
		codec.Uint(w, &s.Spreading.Until)
		codec.UintMax(w, &s.Spreading.Hold, uint64(spreadHoldMax))
		w.Require(s.Spreading.Hold > 0)
	}
}

func (w *TableWire) node(n *Node) {
	w.ref(&n.ID)
	for _, text := range []*string{&n.Name, &n.PeerAddr, &n.ClientAddr, &n.ClusterAddr, &n.Zone} {
		w.Text(text)
	}
	codec.UintMax(w.Wire, &n.Status, uint64(Left))
	codec.UintMax(w.Wire, &n.DrainTotal, MaxRanges+1)
	codec.Uint(w.Wire, &n.Departed)
}

func (w *TableWire) oneRange(r *Range) {
	codec.Uint(w.Wire, &r.ID)
	codec.Uint(w.Wire, &r.Epoch)
	w.Value(&r.From)
	codec.UintMax(w.Wire, &r.Replication, MaxReplicas)
	w.refs(&r.Replicas)
	w.refs(&r.BootstrapPeers)
}

func (w *TableWire) change(c *Change) {
	codec.UintMax(w.Wire, &c.Kind, uint64(Cancel))
	codec.Uint(w.Wire, &c.Range)
	codec.Uint(w.Wire, &c.Other)
	codec.Uint(w.Wire, &c.Began)
	w.Bool(&c.Cancel)
	w.Value(&c.At)
	w.optionalRef(&c.From)
	w.optionalRef(&c.To)
}

func (w *TableWire) cooldown(c *Cooldown) {
	codec.Uint(w.Wire, &c.Range)
	codec.Uint(w.Wire, &c.Until)
	w.optionalRef(&c.Node)
}

func (w *TableWire) refs(ids *[]string) {
	codec.List(w.Wire, ids, w.ref)
	w.Require(len(*ids) <= MaxReplicas)
}

// ref visits a reference to a node.
func (w *TableWire) ref(id *string) {
	index := w.Index(*id)
	codec.Uint(w.Wire, &index)
	w.Resolve(id, index)
}

// optionalRef visits a reference that is 0 for no node, and otherwise the node's index plus 1.
func (w *TableWire) optionalRef(id *string) {
	var number uint64
	if *id != "" {
		number = w.Index(*id) + 1
	}
	codec.Uint(w.Wire, &number)
	if number > 0 {
		w.Resolve(id, number-1)
	}
}
