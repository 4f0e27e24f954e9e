package membership

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/nodestatus"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
)

// These limit the nodes polled in one round. The others are polled in later rounds.
const (
	leaderPollsMax   = 16
	livenessPollsMax = 4 // nodes that are polled only for liveness
)

// watchLeaders polls other nodes for the partitions that they lead.
//
// Raft reports the leaders of partitions with a local replica. For the other partitions, polling
// keeps the router's hints current, so that cluster-aware clients are redirected to the right node.
// The same polls measure liveness. In a large cluster, the meta leader's summary replaces most of
// them.
func (m *Manager) watchLeaders(ctx context.Context) {
	tick := time.NewTicker(nodestatus.PollInterval)
	defer tick.Stop()
	follower := summaryFollower{m: m}
	for round := 0; ; round++ {
		select {
		case <-tick.C:
			m.pollLeaders(ctx, &follower, round)
			_ = m.Ready() // Ready's grace period counts from its last successful call.
		case <-ctx.Done():
			return
		}
	}
}

func (m *Manager) pollLeaders(ctx context.Context, follower *summaryFollower, round int) {
	summary, inUse := m.deps.Status.FetchSummary(ctx, m.Unreachable)
	remote := m.remotePartitions()
	var nodes []string
	if inUse {
		nodes = follower.follow(summary, round)
	} else {
		follower.leaders = nil
		others := slices.DeleteFunc(m.Peers(), func(node string) bool { return remote[node] != nil })
		nodes = append(inTurn(slices.Collect(maps.Keys(remote)), round, leaderPollsMax), inTurn(others, round, livenessPollsMax)...)
	}
	ctx, cancel := context.WithTimeout(ctx, nodestatus.PollTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Go(func() { m.pollNode(ctx, node, remote[node]) })
	}
	wg.Wait()
}

// inTurn returns up to most nodes, rotating through all of them from round to round.
func inTurn(nodes []string, round, most int) []string {
	slices.Sort(nodes)
	if len(nodes) <= most {
		return nodes
	}
	from := round * most % len(nodes)
	return slices.Concat(nodes[from:], nodes[:from])[:most]
}

// remotePartitions returns the partitions without a local replica, by the nodes that may lead them.
func (m *Manager) remotePartitions() map[string][]uint32 {
	routes := m.deps.Router.Routes()
	nodes := map[string][]uint32{}
	for i := range routes.State.Ranges {
		r := &routes.State.Ranges[i]
		if m.deps.Replicas.Get(r.ID) != nil {
			continue
		}
		for _, node := range r.Replicas {
			nodes[node] = append(nodes[node], r.ID)
		}
	}
	return nodes
}

// pollNode updates the leader hints for ids from one node's response. It clears a hint that names
// the node if the node does not confirm it.
func (m *Manager) pollNode(ctx context.Context, node string, ids []uint32) {
	leads, err := leadersRPC.Call(ctx, m.deps.Endpoint, node, leadersRequest{})
	if !errors.Is(ctx.Err(), context.Canceled) { // Shutting down is not the other node's failure.
		m.liveness.record(node, err == nil)
	}
	for _, id := range ids {
		switch {
		case slices.Contains(leads, id):
			m.deps.Router.SetHint(id, node)
		case m.deps.Router.Hint(id) == node:
			m.deps.Router.SetHint(id, "")
		}
	}
}

// handleLeaders lists the partitions that this node leads.
func (m *Manager) handleLeaders(_ context.Context, req leadersRequest) (ids leadersResponse, err error) {
	if req.transferee && m.stopping.Load() {
		return nil, rpc.Refuse(partition.ErrStopped)
	}
	for _, r := range m.deps.Replicas.All() {
		if r.Leads() {
			ids = append(ids, r.ID())
		}
	}
	return ids, nil
}

// transfereeTimeout is how long AcceptsLeadership waits for a response.
const transfereeTimeout = 300 * time.Millisecond

// AcceptsLeadership reports whether a node responds and is not shutting down. A transfer to any
// other node would leave the group without a leader for an election timeout.
func (m *Manager) AcceptsLeadership(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, transfereeTimeout)
	defer cancel()
	_, err := leadersRPC.Call(ctx, m.deps.Endpoint, node, leadersRequest{transferee: true})
	return err == nil
}

// RefuseLeadership makes AcceptsLeadership report false for this node from now on.
func (m *Manager) RefuseLeadership() { m.stopping.Store(true) }

// Unreachable reports whether a node has stopped responding to this node's polls.
func (m *Manager) Unreachable(node string) bool { return m.liveness.unreachable(node) }

// unreachableAfter is the number of consecutive failed polls that mark a node as unreachable.
const unreachableAfter = 2

// liveness counts the consecutive failed leader polls of each node. The result is only displayed to
// clients and operators; no decision depends on it.
type liveness struct {
	mu       sync.Mutex
	failures map[string]int
}

func (p *liveness) record(node string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ok {
		delete(p.failures, node)
		return
	}
	if p.failures == nil {
		p.failures = map[string]int{}
	}
	p.failures[node]++
}

func (p *liveness) unreachable(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failures[node] >= unreachableAfter
}

// failing returns the nodes whose last poll has failed.
func (p *liveness) failing() map[string]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	nodes := make(map[string]bool, len(p.failures))
	for node := range p.failures {
		nodes[node] = true
	}
	return nodes
}

// retain drops the nodes that are no longer members.
func (p *liveness) retain(members []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.failures, func(node string, _ int) bool { return !slices.Contains(members, node) })
}
