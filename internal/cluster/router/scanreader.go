package router

import (
	"context"
	"slices"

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

func (sr *scanReader) ScanLocally(ctx context.Context, s *op.Scan) *op.Result {
	parts := sr.followedParts(s)
	if parts == nil {
		return nil
	}
	if slices.ContainsFunc(parts, func(p partition.Part) bool { return !p.Replica.HasClosed(sr.at) }) {
		sr.r.closer.close(ctx, sr.at)
	}
	return takeTurns(ctx, func() (op.Result, bool) { return partition.ScanClosed(ctx, sr.at, s, parts) })
}

// followedParts returns the parts of a scan if this node has a replica of each, and needs another node for some.
// Otherwise it returns nil.
func (sr *scanReader) followedParts(s *op.Scan) (parts []partition.Part) {
	if !sr.usesNameIndex(s) {
		return nil
	}
	follows := false
	for _, p := range sr.r.State().Parts(s.From, s.To) {
		replica := sr.r.replica(p.ID)
		if replica == nil {
			return nil
		}
		follows = follows || !replica.Leads()
		parts = append(parts, partition.Part{Replica: replica, From: p.From, To: p.To})
	}
	if !follows || len(parts) > closeMax {
		return nil
	}
	return parts
}

// usesNameIndex reports whether one pass over a node's name index can serve several partitions of a scan.
func (sr *scanReader) usesNameIndex(s *op.Scan) bool {
	return sr.at != mvcc.Latest && storage.NameIndexed(s.Space)
}

func (sr *scanReader) PartsByLeader(s *op.Scan) map[string][]scanmerge.Part {
	if !sr.usesNameIndex(s) {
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
	req := scanRequest{sr.at, []op.Op{s}, parts}
	return takeTurns(ctx, func() (op.Result, bool) {
		resp, err := sr.r.scanPartitions(ctx, node, req)
		if err != nil || len(resp.Items) != 1 {
			return op.Result{}, false
		}
		return resp.Items[0], true
	})
}

// takeTurns repeats a scan until it has had its turn at a CPU gate. It returns nil if the scan fails or the client has gone.
func takeTurns(ctx context.Context, scan func() (res op.Result, ok bool)) *op.Result {
	client := cpugate.ClientOf(ctx)
	for client.Check() == nil {
		before := noteTimeLeft(ctx)
		res, ok := scan()
		if !ok {
			return nil
		}
		before.restore()
		if res.Status != op.Again {
			return &res
		}
	}
	return nil
}

// scanPartitions scans partitions that one node leads. The response is empty if the node cannot.
func (r *Router) scanPartitions(ctx context.Context, node string, req scanRequest) (scanResponse, error) {
	if node == r.self {
		return r.scanAtGate(ctx, req)
	}
	ctx, stop := r.leaders.whileLeader(ctx, req.parts[0].Partition, node)
	defer stop()
	return scanForUserMethod.Call(ctx, r.endpoint, node, forUser[scanRequest]{cpugate.ClientOf(ctx).User(), req})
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
