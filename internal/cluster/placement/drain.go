package placement

import (
	"errors"
	"fmt"
	"slices"
)

// ErrQuorum reports that a node cannot drain or leave because a group would lose its quorum.
// Nothing was changed.
var ErrQuorum = errors.New("placement: cannot drain or remove the node")

// CanLeave returns nil if a node may drain or leave. It returns ErrQuorum if some group would be
// left without a live quorum or without a node to move to.
func CanLeave(s *State, r Reports, limits Limits, id string) error {
	v := newView(s, r, 0, limits)
	at, found := v.index[id]
	if !found {
		return ErrUnknownNode
	}
	if v.nodes[at].left {
		return nil
	}
	others := v.usable - boolToInt(v.nodes[at].active && v.nodes[at].live)
	drained := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.Status == Draining && n.ID != id })
	if drained >= 0 && others == 1 && v.nodes[at].active && s.Replication > 1 {
		return fmt.Errorf("%w: %s is also drained, so one node would hold all data; "+
			"run NODE DRAIN %[2]s OFF first, or NODE LEAVE %[2]s if it will not return",
			ErrQuorum, s.DisplayName(s.Nodes[drained].ID))
	}
	for i := range v.groups {
		if err := v.canLeave(&v.groups[i], at, others); err != nil {
			return fmt.Errorf("%w: %w", ErrQuorum, err)
		}
	}
	return nil
}

// canLeave checks one group. others is the number of live, active nodes besides the leaving one.
func (v *view) canLeave(g *group, at, others int) error {
	if !g.wants(at) && !g.votes(at) {
		return nil
	}
	if g.leader < 0 {
		return fmt.Errorf("%s has no known leader, so its replica cannot be moved; wait for an election", GroupName(g.id))
	}
	if g.margin() < 0 {
		return fmt.Errorf("%s has no live quorum; restart its other nodes first", GroupName(g.id))
	}
	if others == 0 {
		return fmt.Errorf("no other live, active node can take %s; add a node first", GroupName(g.id))
	}
	voters, live := 0, 0
	for i := range g.conf {
		if c := &g.conf[i]; c.voter && c.node != at {
			voters, live = voters+1, live+boolToInt(c.live)
			others -= boolToInt(c.node >= 0 && v.nodes[c.node].active && v.nodes[c.node].live)
		}
	}
	if others > 0 {
		voters, live = voters+1, live+1
	}
	if live < quorum(voters) {
		return fmt.Errorf("%s would have %d of %d voters live; restart its other nodes or add a node first", GroupName(g.id), live, voters)
	}
	return nil
}

// Drained returns how many of the groups that a node had when it began to drain have left it. done
// equals total when no group has the node as a target or as a known member. Both are 0 for a node
// that is not draining and has no replicas.
func Drained(s *State, r Reports, limits Limits, id string) (done, total int) {
	v := newView(s, r, 0, limits)
	at, found := v.index[id]
	if !found {
		return 0, 0
	}
	has, _ := v.remaining()
	total = max(s.Nodes[at].DrainTotal, has[at])
	return total - has[at], total
}
