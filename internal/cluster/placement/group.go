package placement

import (
	"math"
	"slices"

	"kahuna/internal/state/fsm"
)

// peer is a member of a group's Raft configuration.
type peer struct {
	node                  int // The node's index, or -1 if it is not in the State.
	voter, caughtUp, live bool
}

// group is the planner's view of a range or of the meta group. Nodes are indexes into State.Nodes.
type group struct {
	id           uint32
	want         int   // The target number of replicas, counting unreachable nodes.
	least        int   // A draining or leaving node's replica is dropped without replacement only above this number.
	wanted       []int // The target nodes.
	leader       int   // The leader, or -1 if unknown.
	conf         []peer
	touched      bool           // This pass has made a decision for the group.
	busy         bool           // A split or merge is in flight, so the members must not change.
	coolingDown  bool           // The range is in cooldown, so only repairs may change it.
	splitPending bool           // The range will be split soon, so the balancer moves none of its replicas.
	stuck        bool           // The new replica has not caught up in time.
	newNode      int            // The node of the new replica.
	avoid        []int          // Nodes that must not get a replica.
	load         *ReplicaReport // The leader's report, or nil.
	weight       int64          // The weight of one replica.
	leaderWeight int64          // The weight of the leadership.
}

func (g *group) wants(node int) bool { return slices.Contains(g.wanted, node) }

// size returns how many target nodes the group should have, including the draining ones that it needs.
func (g *group) size() int { return max(g.want, g.least) }

// measured reports whether the leader has measured the range with its current bounds.
func (g *group) measured() bool { return g.load != nil && g.load.Measured > 0 }

// bytes returns the size of a copy of the range, or 0 if unknown.
func (g *group) bytes() int64 {
	if g.load == nil {
		return 0
	}
	return int64(min(g.load.Bytes, math.MaxInt64))
}

func (g *group) peer(node int) *peer {
	for i := range g.conf {
		if g.conf[i].node == node {
			return &g.conf[i]
		}
	}
	return nil
}

func (g *group) votes(node int) bool {
	p := g.peer(node)
	return p != nil && p.voter
}

// follows reports whether a node is a live member that has caught up.
func (g *group) follows(node int) bool {
	p := g.peer(node)
	return p != nil && p.live && p.caughtUp
}

// converged reports whether the configuration matches the target.
func (g *group) converged() bool {
	voters := 0
	for i := range g.conf {
		switch p := &g.conf[i]; {
		case p.voter && !g.wants(p.node):
			return false
		case p.voter:
			voters++
		case g.id != fsm.Meta:
			return false
		}
	}
	return voters == len(g.wanted)
}

// margin returns how many live voters the group can lose and keep its quorum. It is negative if the
// group has no quorum.
func (g *group) margin() int {
	voters, live := 0, 0
	for i := range g.conf {
		if p := &g.conf[i]; p.voter {
			voters++
			if p.live {
				live++
			}
		}
	}
	return live - quorum(voters)
}

// movable reports whether the group can change its members: it has a leader and a live quorum, and
// is not being split or merged.
func (g *group) movable() bool { return !g.busy && g.leader >= 0 && g.margin() >= 0 }

// inFlight reports whether a membership change is in progress and has the quorum to finish.
func (g *group) inFlight() bool { return len(g.conf) > 0 && g.margin() >= 0 && !g.converged() }

// survives reports whether a quorum would be live after moving a vote between two nodes. Either may
// be -1 for none.
func (g *group) survives(from, to int) bool {
	voters, live := 0, 0
	for _, n := range g.wanted {
		if n == from {
			continue
		}
		voters++
		if p := g.peer(n); p != nil && p.live {
			live++
		}
	}
	if to >= 0 {
		voters, live = voters+1, live+1
	}
	return voters > 0 && live >= quorum(voters)
}
