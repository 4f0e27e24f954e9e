package fsm

import (
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Part is a range within one partition.
type Part struct {
	Machine  *Machine
	From, To op.Position
	// Ticket, which may be zero, is the result of Machine.CacheTicket from before the snapshot.
	Ticket Ticket
}

// ScanPartitions runs an ordered Scan over parts of several partitions in one store. They share the
// key index, so one pass over it is enough. The parts must be sorted, and the snapshot must be
// complete at the timestamp for each of them, as for Machine.Read.
func ScanPartitions(r mvcc.Reader, at op.Timestamp, o *op.Scan, parts []Part) (op.Result, error) {
	for _, p := range parts {
		switch {
		case !p.Machine.state.Load().covers(p.From, p.To):
			return op.Result{Status: op.Moved}, nil
		case p.Machine.Flushing(): // Only Machine.Read hides the keys.
			return op.Result{Status: op.Again}, nil
		case p.Machine.collected(at, o):
			return op.Result{Status: op.Collected}, nil
		}
	}
	caching := &cachingReader{Reader: r}
	reader := &timestampReader{Reader: caching, at: at} // both are switched to the partition of each key
	v := mvcc.NewAt(reader, at)
	if !o.Values {
		v.WithoutValues()
	}
	res, err := scanList(v, o, func(n op.Name) bool {
		p := partOf(parts, op.Position{Slot: n.Slot(), Name: n.Key})
		if p != nil {
			reader.c, caching.ticket = p.Machine.cache, p.Ticket
		}
		return p != nil
	})
	if err == nil {
		res, err = flattenVersions(r, at, 0, o, res) // the listed versions are visible at at
	}
	return outcome(res, err)
}

// partOf returns the part that contains a position, or nil.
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
