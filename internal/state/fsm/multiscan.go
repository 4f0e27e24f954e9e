package fsm

import (
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Part is some of what a partition has, with its state machine.
type Part struct {
	Machine  *Machine
	From, To op.Position
}

// ScanTogether lists names in their order, as Machine.Read does with a Scan by name, from parts of several partitions of one store: the list of
// names is the store's, so one walk over it does. The parts are in order. The snapshot is known to hold all of each partition at the timestamp.
func ScanTogether(r mvcc.Reader, at op.Timestamp, o *op.Scan, parts []Part) (op.Result, error) {
	for _, p := range parts {
		switch {
		case !p.Machine.state.Load().covers(p.From, p.To):
			return op.Result{Status: op.Moved}, nil
		case p.Machine.collected(at, o):
			return op.Result{Status: op.Collected}, nil
		}
	}
	reader := &timestampReader{Reader: r, at: at} // with the cache of the partition that the present name lies in
	v := mvcc.NewAt(reader, at)
	if !o.Values {
		v.WithoutValues()
	}
	res, err := scanList(v, o, func(n op.Name) bool {
		p := partOf(parts, op.Position{Slot: n.Slot(), Name: n.Key})
		if p != nil {
			reader.c = p.Machine.cache
		}
		return p != nil
	})
	return outcome(res, err)
}

// partOf is the part that a position lies in, or nil.
func partOf(parts []Part, at op.Position) *Part {
	i, exists := slices.BinarySearchFunc(parts, at, func(p Part, at op.Position) int { return Compare(p.From, at) })
	if !exists {
		i--
	}
	if i < 0 || !IsEnd(parts[i].To) && Compare(at, parts[i].To) >= 0 {
		return nil
	}
	return &parts[i]
}
