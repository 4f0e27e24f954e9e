package node

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
)

// These limit the nodes polled in one round. The others are polled in later rounds.
const (
	askedAtOnce = 16
	askedBeside = 4 // nodes that are polled only for liveness
)

// watchLeaders polls other nodes for the partitions that they lead.
//
// Raft reports the leaders of partitions with a local replica. For the other partitions, polling
// keeps the router's hints current, so that cluster-aware clients are redirected to the right node.
// The same polls measure liveness.
func (n *Node) followLeaders() {
	tick := time.NewTicker(lookInterval)
	defer tick.Stop()
	for round := 0; ; round++ {
		select {
		case <-tick.C:
			n.learnLeaders(round)
			_ = n.Ready() // Ready's grace period counts from its last successful call.
		case <-n.ctx.Done():
			return
		}
	}
}

func (n *Node) learnLeaders(round int) {
	absent := n.absent()
	others := slices.DeleteFunc(n.Others(), func(node string) bool { return absent[node] != nil })
	nodes := append(inTurn(slices.Collect(maps.Keys(absent)), round, askedAtOnce), inTurn(others, round, askedBeside)...)
	ctx, cancel := context.WithTimeout(n.ctx, lookTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for _, node := range nodes {
		asking.Go(func() { n.learnFrom(ctx, node, absent[node]) })
	}
	asking.Wait()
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
func (n *Node) absent() map[string][]uint32 {
	routes := n.router.Routes()
	nodes := map[string][]uint32{}
	for i := range routes.State.Ranges {
		r := &routes.State.Ranges[i]
		if n.Replica(r.ID) != nil {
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
func (n *Node) learnFrom(ctx context.Context, node string, ids []uint32) {
	leads := map[uint32]bool{}
	answer, err := n.hub.Call(ctx, node, rpc.Leaders, nil)
	if n.ctx.Err() == nil {
		n.presence.note(node, err == nil)
	}
	if err == nil {
		for len(answer) > 0 {
			id, rest, err := takeID(answer)
			if err != nil {
				break
			}
			leads[id], answer = true, rest
		}
	}
	for _, id := range ids {
		switch {
		case leads[id]:
			n.router.SetHint(id, node)
		case n.router.Hint(id) == node:
			n.router.SetHint(id, "")
		}
	}
}

// handleLeaders lists the partitions that this node leads.
func (n *Node) handleLeaders(_ context.Context, asked []byte) (ids []byte, err error) {
	if len(asked) > 0 && n.stopping.Load() {
		return nil, rpc.Refuse(partition.ErrStopped)
	}
	for _, r := range n.Replicas() {
		if r.Leads() {
			ids = binary.AppendUvarint(ids, uint64(r.ID()))
		}
	}
	return ids, nil
}
