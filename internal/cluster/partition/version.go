package partition

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
)

// version returns the highest cluster version that this replica knows to be agreed.
func (c *core) version() op.ClusterVersion { return max(c.cfg.Version.Get(), c.machine.Version()) }

// mark returns the version of an entry with these batches. An operation of a higher version proves
// that its sender has seen that version agreed.
func (c *core) mark(batches []*Pending) op.ClusterVersion {
	v := c.version()
	if v == op.Newest {
		return v
	}
	for _, p := range batches {
		for _, o := range p.ops {
			v = max(v, op.MinVersion(o))
		}
	}
	return v
}

// upgradeRetry is the delay before a leader proposes the upgrade of its partition again.
const upgradeRetry = 500 * time.Millisecond

// upgradeWhenFinalized makes an idle partition follow the cluster version. ctx ends with the
// leadership.
func (r *Replica) upgradeWhenFinalized(ctx context.Context) {
	for v := op.Oldest; v <= op.Newest; v++ {
		select {
		case <-r.cfg.Version.Reached(v):
			r.upgradeTo(ctx, v)
		case <-ctx.Done():
			return
		}
	}
}

// upgradeTo writes entries without operations until the partition is at version v or ctx ends.
func (r *Replica) upgradeTo(ctx context.Context, v op.ClusterVersion) {
	for r.machine.Version() < v {
		p := newPending(nil)
		p.timestamps = 1
		p.onDone = func([]op.Result, error) {} // marks it as not a client's request
		if _, err := r.proposer.submit(p); err == nil {
			_, _ = p.Await(ctx) // The loop checks the effect.
		}
		if r.machine.Version() < v && !clock.Pause(ctx, upgradeRetry) {
			return
		}
	}
}
