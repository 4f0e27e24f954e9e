package placement

import "slices"

// link is the transfer of a range's leadership to a node.
type link struct {
	g  *group
	to int
}

// transferAlongChains relieves the leaders that no single transfer can relieve. With few ranges per node, all
// followers of a heavy node may lead too, while a node that shares no range with it leads nothing. The searches
// share the nodes that they have visited, so the time is linear.
func (p *planner) transferAlongChains(led [][]*group, slack int64, room int) {
	visited := make([]bool, len(p.nodes))
	for _, first := range p.byLeaderWeight() {
		for _, l := range p.findChain(first, led, visited, slack, room) {
			p.planTransfer(l.g, l.to, whyBalance)
			room--
		}
	}
}

// findChain returns the shortest chain of up to most transfers that relieves the node first, or nil. Each inner node
// takes one leadership and passes another on. All nodes end up lighter than first was, so the plan converges.
func (p *planner) findChain(first int, led [][]*group, visited []bool, slack int64, most int) []link {
	visited[first] = true
	for queue := [][]link{nil}; len(queue) > 0 && len(queue[0]) < most; queue = queue[1:] {
		chain, from, received := queue[0], first, int64(0)
		if len(chain) > 0 {
			from, received = chain[len(chain)-1].to, chain[len(chain)-1].g.leaderWeight
		}
		for _, g := range led[from] {
			after := p.nodes[from].leaderWeight + received - g.leaderWeight
			if !p.mayTransfer(g) || after+p.margin(first, slack) > p.nodes[first].leaderWeight {
				continue
			}
			for _, to := range p.successors(g) {
				if visited[to] || p.loadUnknown(g, to) {
					continue
				}
				visited[to] = true
				longer := append(slices.Clip(chain), link{g, to})
				if p.relieves(g, first, to, slack) {
					return longer
				}
				queue = append(queue, longer)
			}
		}
	}
	return nil
}

// margin returns by how much each inner node of a chain must end up lighter than the first node was.
func (p *planner) margin(first int, slack int64) int64 {
	if meta := p.meta(); first == meta.leader && meta.leaderWeight > 0 {
		return min(slack, meta.leaderWeight/2)
	}
	return slack
}

// moveToIdleNode moves one replica of a busy leader's range to a node that leads nothing, so that a transfer can
// follow. The halves of a split start on the same nodes, so some nodes may share no range with the others. A move
// copies data, so it waits until nothing else changes. For a node that leads a little, measurement errors could
// cancel the transfer, and balanceReplicas would undo the move.
func (p *planner) moveToIdleNode(led [][]*group, slack int64) {
	if len(p.decisions)+len(p.s.Changes) > 0 || !p.mayMove() || slices.ContainsFunc(p.nodes, func(n node) bool { return n.fresh }) {
		return
	}
	from := p.byLeaderWeight()[0]
	heavy := &p.nodes[from]
	if heavy.workload == nil || heavy.workload.UtilizationPct() <= SparePct || heavy.rank.Fitness != Fit {
		return
	}
	for to := range p.nodes {
		if idle := &p.nodes[to]; idle.leaderWeight > 0 || idle.rank != heavy.rank || idle.slowSyncs {
			continue
		}
		for _, g := range led[from] {
			if !g.wants(to) && p.relieves(g, from, to, slack) && p.moveFollower(g, to) {
				return
			}
		}
	}
}

// moveFollower moves the replica of a range's heaviest follower to a node, and reports whether it could.
func (p *planner) moveFollower(g *group, to int) bool {
	if !p.mayTransfer(g) || !g.movable() || g.coolingDown || g.splitPending || !p.pool.canCopy(g) {
		return false
	}
	from := -1
	for _, n := range g.wanted {
		if n != g.leader && p.canMove(g, n, to) && (from < 0 || p.nodes[n].weight > p.nodes[from].weight) {
			from = n
		}
	}
	if from >= 0 {
		p.move(g, from, to, "preparing a leadership transfer")
		p.budget--
	}
	return from >= 0
}
