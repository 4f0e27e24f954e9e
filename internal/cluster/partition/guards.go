package partition

import (
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/guard"
	"kahuna/internal/op"
)

// This file is the leader's part of package guard.

// newNotice returns what the request for an entry's timestamps tells and asks the oracle.
func newNotice(batches []*proposal.Pending) *guard.Notice {
	notice, first := new(guard.Notice), 0
	for _, p := range batches {
		next := first + p.Timestamps()
		for _, o := range p.Ops {
			notice.Add(o, first)
			first += op.Timestamps(o)
		}
		first = next
	}
	return notice
}

// checkGuards rejects the operations whose guards the answers of a draft do not confirm.
func (pr *proposer) checkGuards(d *draft, batches []*proposal.Pending) {
	last := d.first + op.Timestamp(d.count) - 1
	refused := func(o op.Op) bool {
		guarded, passes := d.answers.Check(o, last)
		switch {
		case !passes:
			pr.cfg.Metrics.GuardsRefused.Add(1)
		case guarded:
			pr.cfg.Metrics.GuardsPassed.Add(1)
		}
		return !passes
	}
	for _, p := range batches {
		p.Reject(op.GuardRefused, refused)
	}
}
