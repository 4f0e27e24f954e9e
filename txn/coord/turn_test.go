package coord_test

import (
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// A sender of release 1.6.0 expects the leader to wait for a pessimistic lock.
func TestLeaderWaitsForAShippedJobOnlyBeforeVersion8(t *testing.T) {
	for behind, want := range []op.Status{op.Unsupported, op.OK} {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			cfg := clustertest.Config(dir, 1)
			if behind > 0 {
				cfg.VersionsBehind, cfg.ManualFinalize = 1, true
			}
			n := clustertest.Open(t, cfg)
			defer clustertest.Close(t, n)
			options := coord.DefaultOptions()
			options.Shipper = n.Shipper()
			c := coord.New(n.Router(), options)
			defer c.Close()
			clustertest.Do(t, n, &op.PessimisticLock{Txn: clustertest.Now(t, n), Names: []op.Name{op.Key([]byte("k"))}, TTLMilli: 20_000})
			job := &coord.Job{Keys: byteKeys("k"), Run: func(tx coord.Doer) error { return add(tx, "k") }}
			if res, err := c.RunOnReplica(n.Replica(1), op.RequestID{}, job); err != nil || res.Status != want {
				t.Errorf("%d versions behind, the status is %v, want %v; error %v", behind, res.Status, want, err)
			}
		})
	}
}
