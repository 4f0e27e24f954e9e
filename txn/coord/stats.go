package coord

import (
	"math/rand/v2"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/txn/contention"
)

// Stats counts the write commands and transactions of this node's clients since its start.
type Stats struct {
	Commits  uint64 // all that have committed
	Crossing uint64 // those whose commit spanned several partitions
	Shared   uint64 // those that were contended and shared their commit with other connections
	// Conflicts counts the attempts that this node has repeated after a conflict.
	Conflicts uint64
	// GuardFallbacks counts the jobs that guards could not decide, and that have taken another path.
	GuardFallbacks uint64
}

type counters struct{ commits, crossing, shared, conflicts, fallbacks atomic.Uint64 }

// sampleOneIn is the ratio of all transactions and pipelines to the sampled ones.
const sampleOneIn = 32

// sampleDue reports whether the caller should pass its keys to Options.Sample.
func (c *Coordinator) sampleDue() bool { return c.o.Sample != nil && rand.N(sampleOneIn) == 0 }

// Stats returns the counters.
func (c *Coordinator) Stats() Stats {
	s := &c.stats
	return Stats{
		Commits: s.commits.Load(), Crossing: s.crossing.Load(), Shared: s.shared.Load(), Conflicts: s.conflicts.Load(),
		GuardFallbacks: s.fallbacks.Load(),
	}
}

// ContendedKeys returns up to n stored names on which transactions across partitions have recently
// conflicted or waited at this node, most contended first.
func (c *Coordinator) ContendedKeys(n int) []contention.KeyCount { return c.contended.Top(n) }

// add counts n commands that have committed.
func (s *counters) add(n int, crossing, shared bool) {
	s.commits.Add(uint64(n))
	if crossing {
		s.crossing.Add(uint64(n))
	}
	if shared {
		s.shared.Add(uint64(n))
	}
}

// countWrites counts the writes that have an outcome without an error, and samples those of a pipeline.
func (c *Coordinator) countWrites(ops []op.Op, out []op.Outcome, crossing bool) {
	n := 0
	for i := range out {
		if out[i].Err == nil && !ops[i].ReadOnly() {
			n++
		}
	}
	if n > 0 {
		c.stats.add(n, crossing, false)
	}
	if n >= writeRunsMin && c.sampleDue() {
		c.o.Sample(writtenKeys(ops[:len(out)]), sampleOneIn)
	}
}
