package router

import (
	"context"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// A node that leads several partitions serves an ordered scan of all of them with one RPC and one
// pass over its key index. If anything prevents that, such as an intent or a change of leader, the
// router scans those partitions one by one. With 16 partitions that takes about eight times the CPU time.

// scanByNode scans the partitions of the range node by node and passes each result to take. It
// returns the ranges that must be scanned partition by partition.
func (p *orderedScan) scanByNode(ctx context.Context, s *op.Scan, take func(*op.Result)) (left []scanPart) {
	if p.at == mvcc.Latest || !storage.NameIndexed(s.Space) {
		return []scanPart{{from: p.o.From, to: p.o.To}}
	}
	byNode := map[string][]scanPart{}
	for _, part := range p.r.State().Parts(p.o.From, p.o.To) {
		node := p.r.KnownLeader(part.ID)
		byNode[node] = append(byNode[node], scanPart{part.ID, part.From, part.To})
	}
	for node, parts := range byNode {
		count := 0
		for i := range parts {
			count += slotCount(parts[i].from, parts[i].to)
		}
		if node == "" || len(parts) == 1 || count <= fsm.FewSlots {
			left = append(left, parts...)
			continue
		}
		s.Limit = uint32(p.share(count))
		resp, err := p.r.scanPartitions(ctx, node, scanRequest{p.at, []op.Op{s}, parts})
		if err == nil && len(resp.Items) == 1 {
			take(&resp.Items[0])
		} else {
			left = append(left, parts...)
		}
	}
	return left
}

// scanPartitions scans partitions that one node leads. The response is empty if the node cannot.
func (r *Router) scanPartitions(ctx context.Context, node string, req scanRequest) (resp scanResponse, err error) {
	client := cpugate.ClientOf(ctx)
	for client.Check() == nil {
		before := noteTimeLeft(ctx)
		if node == r.self {
			resp, err = r.scanAtGate(ctx, req)
		} else {
			resp, err = scanForUserMethod.Call(ctx, r.endpoint, node, forUser[scanRequest]{client.User(), req})
		}
		if err != nil || len(resp.Items) != 1 {
			return resp, err
		}
		before.restore()
		if resp.Items[0].Status != op.Again {
			return resp, nil
		}
	}
	return scanResponse{}, cpugate.ErrGone
}

// scanAtGate scans partitions that this node leads. The status is op.Again if the scan has had no turn.
func (r *Router) scanAtGate(ctx context.Context, req scanRequest) (resp scanResponse, err error) {
	led := make([]partition.Part, len(req.parts))
	for i, p := range req.parts {
		led[i] = partition.Part{Replica: r.replica(p.partition), From: p.from, To: p.to}
		if led[i].Replica == nil {
			return resp, nil
		}
	}
	if res, ok := partition.ScanPartitions(ctx, req.at, req.scan[0].(*op.Scan), led); ok {
		resp.Items = []op.Result{res}
	}
	return resp, nil
}
