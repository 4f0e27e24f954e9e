package raftgroup

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// These exports serve the external tests, which may import simnet.

type (
	ReplicaState = replicaState
	TermQuery    = termQuery
	LeaderClaim  = leaderClaim
	Place        = logPosition
)

var SilentLeader = silentLeader

type Mux struct{ m *mux }

func NewMux(net Network, heartbeat time.Duration, answer func([]termQuery) []bool) Mux {
	return Mux{newMux(net, heartbeat, answer)}
}
func (m Mux) Open(group uint32, g replicaState) raft.Transport { return m.m.open(group, g) }
func (m Mux) Close()                                           { m.m.Close() }
func (m Mux) Confirm(ctx context.Context, addr string, qs []TermQuery) ([]bool, error) {
	return m.m.confirm(ctx, addr, qs)
}
