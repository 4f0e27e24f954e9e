package partition

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
)

// Version returns the highest cluster version that this replica knows to be agreed. Every entry
// that it proposes from now on has at least this version.
func (c *core) Version() op.ClusterVersion { return max(c.cfg.Version.Get(), c.machine.Version()) }

// entryVersion returns the version of an entry with these batches. An operation of a higher version proves
// that its sender has seen that version agreed.
func (pr *proposer) entryVersion(batches []*proposal.Pending) op.ClusterVersion {
	v := pr.Version()
	if v == op.Newest {
		return v
	}
	for _, p := range batches {
		for _, o := range p.Ops {
			v = max(v, op.MinVersion(o))
		}
	}
	return v
}

// upgradeRetry is the delay before a leader proposes the upgrade of its partition again.
const upgradeRetry = 500 * time.Millisecond

// upgradeWhenFinalized makes an idle partition follow the cluster version. ctx ends with the
// leadership.
func (pr *proposer) upgradeWhenFinalized(ctx context.Context) {
	for v := op.Oldest; v <= op.Newest; v++ {
		select {
		case <-pr.cfg.Version.Reached(v):
			pr.upgradeTo(ctx, v)
		case <-ctx.Done():
			return
		}
	}
}

// upgradeTo writes entries without operations until the partition is at version v or ctx ends.
func (pr *proposer) upgradeTo(ctx context.Context, v op.ClusterVersion) {
	for pr.machine.Version() < v {
		p := proposal.New(nil)
		p.OnDone = func([]op.Result, error) {} // It is not a client's request.
		if err := pr.submit(p); err == nil {
			_, _ = p.Await(ctx) // The loop checks the effect.
		}
		if pr.machine.Version() < v && !clock.Pause(ctx, upgradeRetry) {
			return
		}
	}
}
