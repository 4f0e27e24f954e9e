package partition

import (
	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
)

// assertAdmissible asserts invariant 1 of the package comment, and that the log is in timestamp order. It requires f.mu.
func (f *maxReadTimestamp) assertAdmissible(ticket entryTicket, first op.Timestamp) {
	if read := op.Timestamp(f.complete.Load()); first <= max(read, f.last) {
		invariants.Failf("an entry must be above all served reads and earlier entries: entry at %d, read at %d, earlier entry at %d", first, read, f.last)
	}
	if i := f.index(ticket); i > 0 && !f.inFlight[i-1].admitted {
		invariants.Failf("entries must be admitted in log order: entry %d before entry %d", ticket, f.inFlight[i-1].ticket)
	}
}

// assertComplete asserts invariant 2 for a read that stops waiting. It checks every entry in flight, whereas
// raise relies on the first. It requires f.mu.
func (f *maxReadTimestamp) assertComplete(at op.Timestamp) {
	for _, e := range f.inFlight {
		bound := e.lowerBound
		if !e.admitted {
			bound = max(bound, f.last)
		}
		if bound < at {
			invariants.Failf("a read must wait for the entries at or below it: read at %d, entry %d has the lower bound %d", at, e.ticket, bound)
		}
	}
}
