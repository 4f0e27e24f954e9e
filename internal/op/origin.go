package op

import "encoding/binary"

// Origin is a stretch of a partition's log with one range and one leader. That leader reports the
// changes of the stretch, in log order.
//
// The origins of one key's changes are ordered by epoch and then by term. A split or merge gives
// the resulting partitions higher epochs than those that it began with, and terms rise within a
// partition.
type Origin struct {
	// From and To are the partition's range, encoded so that their order is that of strings.
	From, To string
	Epoch    uint64
	Term     uint64
}

// NewOrigin returns the origin for the range [from, to). A zero to means the end of the key space.
func NewOrigin(from, to Position, epoch, term uint64) *Origin {
	if to.Slot == 0 && len(to.Name) == 0 {
		to.Slot = Slots
	}
	return &Origin{From: sortable(from), To: sortable(to), Epoch: epoch, Term: term}
}

func sortable(p Position) string {
	return string(append(binary.BigEndian.AppendUint16(nil, p.Slot), p.Name...))
}

// Precedes reports whether the origins have keys in common, and o's changes of them come first.
func (o *Origin) Precedes(other *Origin) bool {
	overlap := o.From < other.To && other.From < o.To
	return overlap && (o.Epoch < other.Epoch || o.Epoch == other.Epoch && o.Term < other.Term)
}
