package guard

import "kahuna/internal/op"

// tableSlots is the size of a Table, which takes 2 MiB.
const tableSlots = 1 << 18

// Table is the oracle's memory of announcements. Cells that share a slot refuse each other's guards. The zero value is
// ready to use. It is not safe for concurrent use.
type Table struct {
	// floor is the highest timestamp whose changes the slots may lack.
	floor op.Timestamp
	// slots has the latest announcement of each cell. It is nil until the first one.
	slots *[tableSlots]op.Timestamp
}

// RaiseFloor records that the timestamps up to last may have changed anything.
func (t *Table) RaiseFloor(last op.Timestamp) { t.floor = max(t.floor, last) }

// Serve records the announcements of a request that has just got the timestamps from first to last. It then returns the
// timestamp of the latest announcement for each cell of n.Asked.
func (t *Table) Serve(n *Notice, first, last op.Timestamp) (latest []op.Timestamp) {
	if n.Everything {
		t.RaiseFloor(last)
	}
	if len(n.Announcements)+len(n.Asked) == 0 {
		return nil
	}
	if t.slots == nil {
		t.slots = new([tableSlots]op.Timestamp)
	}
	for _, a := range n.Announcements {
		slot := &t.slots[a.Cell%tableSlots]
		*slot = max(*slot, min(first+op.Timestamp(a.Offset), last))
	}
	latest = make([]op.Timestamp, len(n.Asked))
	for i, cell := range n.Asked {
		latest[i] = max(t.floor, t.slots[cell%tableSlots])
	}
	return latest
}
