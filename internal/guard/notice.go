package guard

import (
	"iter"
	"slices"

	"kahuna/internal/op"
)

// cellsMax limits the announcements of one entry, and likewise its questions, because requests to the oracle must be
// small. Beyond it, the entry announces everything, and its further guards are refused.
const cellsMax = 4096

// Notice is what a request for timestamps tells and asks the oracle. The zero value suits a request that is not for a
// log entry. Nodes exchange it in the order of its fields.
type Notice struct {
	Announcements []Announcement
	// Everything is set if the entries may change any lock or lease.
	Everything bool
	// Asked has the cells of the entries' guards.
	Asked []op.Cell
}

// Announcement says that an operation may change a cell.
type Announcement struct {
	Cell op.Cell
	// Offset is the position of the operation's last timestamp among those of the request. The operation gets lower
	// timestamps if the leader drops an earlier one, which only refuses guards.
	Offset uint32
}

// Add adds an operation of an entry. first is the position of its first timestamp among those of the request.
func (n *Notice) Add(o op.Op, first int) {
	announcer{n, uint32(first + op.Timestamps(o) - 1)}.add(o)
	for g := range guardsOf(o) {
		if len(n.Asked) < cellsMax {
			n.Asked = append(n.Asked, g.Cells...)
		}
	}
}

func (n *Notice) announce(cell op.Cell, offset uint32) {
	switch count := len(n.Announcements); {
	case count > 0 && n.Announcements[count-1].Cell == cell:
		n.Announcements[count-1].Offset = offset
	case count < cellsMax:
		n.Announcements = append(n.Announcements, Announcement{cell, offset})
	default:
		n.Everything = true
	}
}

// Append adds the notice of another request, whose timestamps begin at the position first.
func (n *Notice) Append(other *Notice, first int) {
	for _, a := range other.Announcements {
		n.Announcements = append(n.Announcements, Announcement{a.Cell, a.Offset + uint32(first)})
	}
	n.Everything = n.Everything || other.Everything
	n.Asked = append(n.Asked, other.Asked...)
}

// Announces reports whether the notice announces a cell.
func (n *Notice) Announces(cell op.Cell) bool {
	return n.Everything || slices.ContainsFunc(n.Announcements, func(a Announcement) bool { return a.Cell == cell })
}

// Answers has, for each cell that a request has asked for, a timestamp above which no change was announced up to the end
// of that request. It is immutable. A nil value confirms no guard.
type Answers map[op.Cell]op.Timestamp

// Answers returns the answers in a result of Table.Serve. It returns nil for a result that does not match the notice.
func (n *Notice) Answers(latest []op.Timestamp) Answers {
	if len(latest) == 0 || len(latest) != len(n.Asked) {
		return nil
	}
	answers := make(Answers, len(latest))
	for i, cell := range n.Asked {
		answers[cell] = latest[i]
	}
	return answers
}

// Check reports whether an operation has guards, and whether they all pass at the timestamps up to last.
func (a Answers) Check(o op.Op, last op.Timestamp) (guarded, passes bool) {
	for g := range guardsOf(o) {
		if !a.confirm(g, last) {
			return true, false
		}
		guarded = true
	}
	return guarded, true
}

func (a Answers) confirm(g *op.Guard, last op.Timestamp) bool {
	for _, cell := range g.Cells {
		if latest, answered := a[cell]; !answered || latest > g.Since {
			return false
		}
	}
	return len(g.Cells) > 0 && (g.Until == 0 || last < g.Until)
}

// guardsOf returns the guards of an op.Multi. The state machine lets no other guard pass.
func guardsOf(o op.Op) iter.Seq[*op.Guard] {
	return func(yield func(*op.Guard) bool) {
		m, ok := o.(*op.Multi)
		for i := 0; ok && i < len(m.Ops); i++ {
			if g, isGuard := m.Ops[i].(*op.Guard); isGuard && !yield(g) {
				return
			}
		}
	}
}
