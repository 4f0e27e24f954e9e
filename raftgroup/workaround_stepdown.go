package raftgroup

import (
	"errors"

	"kahuna/internal/base/async/notify"
)

// errSteppingDown means that the leader sends nothing because StepDown was called.
var errSteppingDown = errors.New("the leader is stepping down")

// StepDown makes a leader serve and send nothing for the rest of its term. The other voters elect a leader after a heartbeat
// timeout. That is safe, because it is equivalent to a network partition. StepDown has no effect on a follower.
//
// A hashicorp/raft leader that cannot commit keeps sending heartbeats (hashicorp/raft#503, #683), so no follower
// campaigns. A transfer does not help, because it waits for the leader's disk and for its entries to arrive.
func (g *Group) StepDown() {
	inst := g.instance.Load()
	if term := leads(inst); term != 0 {
		g.yieldedTerm.Store(term)
		inst.transport.silentTerm.Store(term)
		notify.Send(g.changed)
		g.leaderChanged()
	}
}

// serves returns the term in which an instance leads and has not stepped down, or 0.
func serves(inst *instance) uint64 {
	if term := leads(inst); term != 0 && term != inst.transport.silentTerm.Load() {
		return term
	}
	return 0
}
