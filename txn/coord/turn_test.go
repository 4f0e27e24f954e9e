package coord_test

import (
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// The client's node waits for the turn, because only it can see whether the client is still there.
func TestLeaderReturnsAShippedJobThatMeetsAPessimisticLock(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 1))
		defer clustertest.Close(t, n)
		options := coord.DefaultOptions()
		options.Shipper = n.Shipper()
		c := coord.New(n.Router(), options)
		defer c.Close()
		clustertest.Do(t, n, &op.PessimisticLock{Txn: clustertest.Now(t, n), Names: []op.Name{op.Key([]byte("k"))}, TTLMilli: 20_000})
		job := &coord.Job{Keys: byteKeys("k"), Run: func(tx coord.Doer) error { return add(tx, "k") }}
		if res, err := c.RunOnReplica(n.Replica(1), op.RequestID{}, job); err != nil || res.Status != op.Unsupported {
			t.Errorf("the status is %v, want %v; error %v", res.Status, op.Unsupported, err)
		}
	})
}
