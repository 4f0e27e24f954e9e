package commands

import (
	"bytes"
	"context"
	"slices"

	"kahuna/internal/cluster/lessor"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// fakeLeaseBackend is the router and the coordinator of a lessor on a fake. Its leases never run out.
type fakeLeaseBackend struct{ *fake }

func newFakeLessor(f *fake) *lessor.Service {
	return lessor.New(fakeLeaseBackend{f}, fakeLeaseBackend{f}, lessor.NewWaits(rpc.Peers{}))
}

func (b fakeLeaseBackend) Try(ctx context.Context, ops []op.Op) []op.Outcome { return b.Do(ctx, ops) }
func (b fakeLeaseBackend) Partition(op.Name) uint32                          { return 1 }

func (b fakeLeaseBackend) Version() *clusterversion.Tracker {
	return clusterversion.New(b.ClusterVersion())
}

func (b fakeLeaseBackend) Now(ctx context.Context, n int) (op.Timestamp, error) {
	return b.Timestamps(ctx, n)
}

func (b fakeLeaseBackend) Snapshot(ctx context.Context, at op.Timestamp) (coord.Doer, op.Timestamp, error) {
	return b.fake.Snapshot(ctx, at)
}

func (b fakeLeaseBackend) AtomicDisjoint(ctx context.Context, ops []op.Op) ([]op.Result, bool, error) {
	return b.Atomic(ctx, ops, nil)
}

func (b fakeLeaseBackend) Atomic(_ context.Context, ops []op.Op, _ []op.ReadVersion) (results []op.Result, done bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fail != nil {
		return nil, false, b.fail
	}
	next, now := b.state.clone(), b.tick()
	for i, o := range ops {
		if results = append(results, next.run(o, now)); !results[i].Done && op.Is(o, op.Precondition) {
			return results, false, nil
		}
	}
	b.state = next
	return results, true, nil
}

func (s *state) leaseNames(o *op.LeaseNames, now op.Timestamp) (res op.Result) {
	for _, h := range s.rows {
		n := h.name
		if _, live := s.at(n, now); live && n.Space == op.SpaceAttach && op.LeaseOf(n.Key) == o.ID && bytes.Compare(n.Sub, o.After) > 0 {
			res.Items = append(res.Items, op.Item{Key: n.Sub})
		}
	}
	slices.SortFunc(res.Items, func(a, b op.Item) int { return bytes.Compare(a.Key, b.Key) })
	if res.Done = len(res.Items) <= int(o.Limit); !res.Done {
		res.Items = res.Items[:o.Limit]
	}
	return res
}

func (b fakeLeaseBackend) Run(ctx context.Context, j *coord.Job) (coord.Outcome, error) {
	results, done, err := b.Atomic(ctx, j.Ops, j.Watches)
	return coord.Outcome{Results: results, Done: done}, err
}
