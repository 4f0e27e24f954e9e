package backup_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// No value that the cluster compares with its time stays in the future. tests/e2e checks the commands.
func TestResetClock(t *testing.T) {
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		const hour, day = 3_600_000, 24 * 3_600_000
		if err := old.TSO().Advance(t.Context(), clustertest.Now(t, old).Add(day)); err != nil {
			t.Fatal(err)
		}
		key, group, lease := []byte("s"), []byte("g"), op.LeaseID(clustertest.Now(t, old))
		acquire := func(n *node.Node, i int) op.Timestamp {
			return op.Timestamp(do(t, n, &op.LockAcquire{Name: []byte("lock"), Owner: fmt.Append(nil, i), Shared: true, TTLMilli: hour})[0].Int)
		}
		for i := range 20 {
			acquire(old, i)
		}
		do(t, old, &op.Set{Key: []byte("k"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: hour}}, &op.LeaseGrant{ID: lease, TTLMilli: hour},
			&op.GroupCreate{Key: key, Group: group, MakeStream: true}, &op.StreamAdd{Key: key, Fields: [][]byte{key, key}},
			&op.GroupRead{Key: key, Group: group, Consumer: []byte("busy"), Count: 1}, &op.GroupRead{Key: key, Group: group, Consumer: []byte("idle"), Count: 1})
		path := filepath.Join(t.TempDir(), "backup")
		save(t, old, path, 0)

		if kept, err := restore(t, fresh(1), backup.LoadOptions{}, path); err != nil || kept.Ahead < 23*time.Hour || kept.Rewound != 0 {
			t.Errorf("a restore that keeps the offset returned %+v, %v", kept, err)
		}
		n := fresh(2)
		if reset, err := restore(t, n, backup.LoadOptions{ResetClock: true}, path); err != nil || reset.Ahead != 0 || reset.Rewound < 23*time.Hour {
			t.Fatalf("a restore that resets the clock returned %+v, %v", reset, err)
		}
		now := clustertest.Now(t, n)
		if at := do(t, n, clustertest.Get("k"))[0].ExpireAt; at < now.Add(hour-10_000) || at > now.Add(hour) {
			t.Errorf("a TTL of an hour has become %d ms", at.UnixMilli()-now.UnixMilli())
		}
		var last op.Timestamp
		for i := range 21 {
			token := acquire(n, i)
			if token <= last || token > now.Add(hour) {
				t.Errorf("holder %d has token %d, which follows %d at time %d", i, token, last, now)
			}
			last = token
		}
		if rows := export(t, n, op.SpaceLease, now); len(rows) != 1 || op.LeaseOf(rows[0].Name.Key) > op.LeaseID(now) {
			t.Errorf("the leases at time %d are %+v", now, rows)
		}
		time.Sleep(time.Second)
		out := do(t, n, &op.GroupPending{Key: key, Group: group, Last: op.MaxStreamID, Count: 9, MinIdle: 500}, &op.ConsumerList{Key: key, Group: group})
		if view, err := out[0].Stream(); err != nil || len(view.Pending) != 1 || view.Pending[0].Deliveries != 1 {
			t.Errorf("the idle pending entries are %+v, %v", view.Pending, err)
		}
		view, err := out[1].Stream()
		if err != nil || len(view.Groups[0].Consumers) != 2 {
			t.Fatalf("the consumers are %+v, %v", view, err)
		}
		for _, c := range view.Groups[0].Consumers {
			if max(c.SeenAt, c.ActiveAt) > now.UnixMilli() {
				t.Errorf("at time %d, a consumer is %+v", now.UnixMilli(), c)
			}
		}
	})
}

// A lease's key and holds follow it to its new ID, whether a hold is in the lock's record or has its own.
func TestResetClockKeepsAttachments(t *testing.T) {
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		if err := old.TSO().Advance(t.Context(), clustertest.Now(t, old).Add(24*3_600_000)); err != nil {
			t.Fatal(err)
		}
		lease, key, lock := op.LeaseID(clustertest.Now(t, old)), []byte("k"), []byte("lock")
		attach := func(n op.Name) op.Op { return &op.LeaseAttach{ID: lease, Name: n} }
		do(t, old, &op.LeaseGrant{ID: lease, TTLMilli: 60_000}, attach(op.Key(key)), &op.Set{Key: key, Lease: lease})
		const holds = 3
		for i := range holds {
			owner := fmt.Appendf(nil, "%03000d", i)
			do(t, old, attach(op.Holder(lock, owner)), &op.LockAcquire{Name: lock, Owner: owner, Shared: true, Lease: lease})
		}
		path := filepath.Join(t.TempDir(), "backup")
		save(t, old, path, 0)

		n := fresh(2)
		if _, err := restore(t, n, backup.LoadOptions{ResetClock: true}, path); err != nil {
			t.Fatal(err)
		}
		now := clustertest.Now(t, n)
		renamed := op.LeaseOf(export(t, n, op.SpaceLease, now)[0].Name.Key)
		var ids []op.LeaseID
		for _, row := range export(t, n, op.SpaceKey, now) {
			ids = append(ids, row.Lease)
		}
		for _, h := range do(t, n, &op.LockInfo{Name: lock})[0].Lock.Holds {
			ids = append(ids, h.Lease)
		}
		for _, row := range export(t, n, op.SpaceAttach, now) {
			if len(row.Name.Sub) > 0 {
				ids = append(ids, op.LeaseOf(row.Name.Key))
			}
		}
		if want := slices.Repeat([]op.LeaseID{renamed}, 2*(1+holds)); renamed == lease || !slices.Equal(ids, want) {
			t.Errorf("lease %d has become %d, and its key, holds and attachments have %d", lease, renamed, ids)
		}
	})
}
