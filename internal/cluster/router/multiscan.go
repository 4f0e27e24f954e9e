package router

import (
	"context"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// A node that leads several partitions serves an ordered scan of all of them with one RPC and one
// pass over its key index. If anything prevents that, such as an intent or a change of leader, the
// router scans those partitions one by one. With 16 partitions that takes about eight times the CPU time.

// scanByNode scans the partitions of the range node by node and passes each result to take. It
// returns the parts that must be scanned individually.
func (p *orderedScan) scanByNode(ctx context.Context, s *op.Scan, take func(*op.Result)) (left []placement.Range) {
	all := p.r.State().Parts(p.o.From, p.o.To)
	if p.at == mvcc.Latest || !storage.NameIndexed(s.Space) {
		return all
	}
	byNode := map[string][]placement.Range{}
	for _, part := range all {
		node := p.r.KnownLeader(part.ID)
		byNode[node] = append(byNode[node], part)
	}
	for node, parts := range byNode {
		count := 0
		for i := range parts {
			count += slotCount(parts[i].From, parts[i].To)
		}
		if node == "" || len(parts) == 1 || count <= fsm.FewSlots {
			left = append(left, parts...)
			continue
		}
		s.Limit = uint32(p.share(count))
		if res, ok := p.r.scanPartitions(ctx, node, p.at, s, parts); ok {
			take(&res)
		} else {
			left = append(left, parts...)
		}
	}
	return left
}

// scanPartitions scans partitions that one node leads. It returns false if the node cannot.
func (r *Router) scanPartitions(ctx context.Context, node string, at op.Timestamp, s *op.Scan, parts []placement.Range) (res op.Result, ok bool) {
	if node == r.self {
		led := make([]partition.Part, len(parts))
		for i := range parts {
			led[i] = partition.Part{Replica: r.replica(parts[i].ID), From: parts[i].From, To: parts[i].To}
			if led[i].Replica == nil {
				return res, false
			}
		}
		return partition.ScanPartitions(ctx, at, s, led)
	}
	resp, err := scanMethod.Call(ctx, r.endpoint, node, scanRequest{at, s, parts})
	return resp.result, err == nil && resp.ok
}
