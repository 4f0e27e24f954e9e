package router

import (
	"context"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router/scanmerge"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// scanReader implements scanmerge.Reader.
type scanReader struct {
	r   *Router
	at  op.Timestamp
	how mode
}

func (sr *scanReader) ForEachPart(ctx context.Context, from, to op.Position, fn func(from, to op.Position) (op.Outcome, bool)) op.Outcome {
	return sr.r.forEachPart(ctx, from, to, fn)
}

func (sr *scanReader) Scan(ctx context.Context, s *op.Scan) op.Outcome {
	return sr.r.runPart(ctx, sr.at, s, sr.how)
}

func (sr *scanReader) PartsByLeader(s *op.Scan) map[string][]scanmerge.Part {
	if sr.at == mvcc.Latest || !storage.NameIndexed(s.Space) {
		return nil
	}
	byNode := map[string][]scanmerge.Part{}
	for _, p := range sr.r.State().Parts(s.From, s.To) {
		node := sr.r.KnownLeader(p.ID)
		byNode[node] = append(byNode[node], scanmerge.Part{Partition: p.ID, From: p.From, To: p.To})
	}
	return byNode
}

func (sr *scanReader) ScanTogether(ctx context.Context, node string, s *op.Scan, parts []scanmerge.Part) *op.Result {
	resp, err := sr.r.scanPartitions(ctx, node, scanRequest{sr.at, []op.Op{s}, parts})
	if err != nil || len(resp.Items) != 1 {
		return nil
	}
	return &resp.Items[0]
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
		led[i] = partition.Part{Replica: r.replica(p.Partition), From: p.From, To: p.To}
		if led[i].Replica == nil {
			return resp, nil
		}
	}
	if res, ok := partition.ScanPartitions(ctx, req.at, req.scan[0].(*op.Scan), led); ok {
		resp.Items = []op.Result{res}
	}
	return resp, nil
}
