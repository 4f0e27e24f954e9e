package upgrade_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/upgrade"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/raftgroup/wal"
)

// legacyKeys have a number that is no database, that of database 0, that of another database, and none.
var legacyKeys = []string{string(op.Tag()) + "abc", string(op.Tag()) + "\x00abc", string(op.Tag()) + "\x01abc", string(op.Tag())}

// plantLegacyKey renames the records of a key, as if release 1.0.0 had stored them under the new name
// in the same slot. The partition's key counter still includes the key.
func plantLegacyKey(t *testing.T, store *storage.Store, key, name string) {
	t.Helper()
	from, to := op.Key([]byte(key)), op.Key([]byte(name))
	b := store.NewBatch()
	defer b.Discard()
	move := func(old, renamed []byte) {
		binary.BigEndian.PutUint16(renamed[2:], from.Slot())
		err := b.Scan(old, storage.PrefixEnd(nil, old), false, false, func(key, value []byte) (bool, error) {
			b.Set(slices.Concat(renamed, key[len(old):]), bytes.Clone(value))
			b.Delete(bytes.Clone(key))
			return true, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	move(storage.AppendCurrent(nil, from), storage.AppendCurrent(nil, to))
	move(storage.AppendHistoryPrefix(nil, from), storage.AppendHistoryPrefix(nil, to))
	b.Delete(storage.AppendName(nil, from))
	storage.AddName(b, to)
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
}

func TestLegacyNameStopsTheUpgrade(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartV1(t, dir, 1, 2)
		defer c.Close()
		c.Do(0, clustertest.Set("deleted", "v"), &op.Delete{Key: []byte("deleted")}, clustertest.Set("live", "v"))
		plantLegacyKey(t, c.Nodes[0].Store(), "deleted", legacyKeys[0])
		c.Stop(0)
		c.Open(0) // A name that was deleted as advised stops nothing.
		c.WaitReady(0)
		plantLegacyKey(t, c.Nodes[0].Store(), "live", legacyKeys[2])
		c.Stop(0)
		n, err := node.Open(c.Config(0))
		if err == nil {
			clustertest.Close(t, n)
			t.Fatal("the node opened")
		}
		if want := fmt.Sprintf("database: key %+q. ", legacyKeys[2]); !strings.Contains(err.Error(), want) {
			t.Errorf("the error %q lacks %q", err, want)
		}
	})
}

// After a crash, a name can be in the log alone.
func TestLegacyNameInTheLogIsFound(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartV1(t, dir, 1, 1)
		defer c.Close()
		c.Do(0, clustertest.Set("k", legacyKeys[0]), &op.SeqNext{Name: []byte(legacyKeys[0]), Count: 1})
		c.Stop(0)
		log, err := wal.Open(wal.Options{Dir: c.Config(0).DataDir + "/log"})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		empty, err := storage.Open(storage.Options{Dir: dir + "/empty", MemTableBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer empty.Close()
		names, err := upgrade.LegacyNames(empty, log, op.V1)
		if want := []string{fmt.Sprintf("sequence %+q", legacyKeys[0])}; err != nil || !slices.Equal(names, want) {
			t.Errorf("found %q, %v; want %q", names, err, want)
		}
	})
}

// A follower that was behind learns of a deleted legacy name only from its leader's log, after its own start. Its
// replica must equal those that lack the records, such as the receivers of a snapshot.
func TestLegacyNameFromTheLeadersLogIsOmitted(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartV1(t, dir, 3, 1)
		defer c.Close()
		c.Stop(2)
		name := op.Key([]byte(legacyKeys[0]))
		c.Do(0, clustertest.Set(legacyKeys[0], "v"))
		written := c.Do(0, &op.Version{Name: name})[0].TS
		c.Do(0, &op.Delete{Key: name.Key})
		current, old := storage.AppendCurrent(nil, name), storage.AppendHistory(nil, name, written)
		awaitTombstone := func(store *storage.Store) {
			c.Wait(func() error {
				if _, replaced, err := store.Get(old); !replaced {
					return fmt.Errorf("the deletion has not been applied: %v", err)
				}
				return nil
			})
		}
		for _, n := range c.Nodes[:2] {
			awaitTombstone(n.Store())
			b := n.Store().NewBatch()
			b.Delete(current)
			b.Delete(old)
			b.Delete(storage.AppendName(nil, name))
			if err := b.Commit(); err != nil {
				t.Fatal(err)
			}
			b.Discard()
		}
		c.Open(2)
		c.WaitReady(2)
		awaitTombstone(c.Nodes[2].Store())
		c.Finalize()
		c.Wait(func() error {
			reports, err := c.Nodes[0].Operator().Check(t.Context())
			for _, r := range reports {
				if r.Status == consistency.Mismatch || r.Status == consistency.Rebuilding {
					t.Fatalf("the replicas differ: %+v", r)
				}
				if r.Status != consistency.Consistent {
					return fmt.Errorf("the check is incomplete: %+v", r)
				}
			}
			return err
		})
	})
}

// Release 1.1.0 finalized upgrades without looking for legacy names.
func TestLegacyNamesDisturbNoScan(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartAt(t, dir, 1, 2, op.V2)
		defer c.Close()
		const keys = 200
		for i := range keys + len(legacyKeys) {
			c.Do(0, clustertest.Set(fmt.Sprint(i), "old"), clustertest.Set(fmt.Sprint(i), "new"))
		}
		for i, name := range legacyKeys {
			plantLegacyKey(t, c.Nodes[0].Store(), fmt.Sprint(keys+i), name)
		}
		c.Stop(0)
		c.Open(0)
		c.WaitReady(0)
		for db, want := range []int{keys, 0} {
			for _, byName := range []bool{false, true} {
				out := c.Do(0, &op.Scan{Space: op.SpaceKey, Prefix: op.DB(db).Prefix(), ByName: byName, Limit: 1000})[0]
				if len(out.Items) != want || out.Next != nil {
					t.Errorf("database %d, by name %t: the scan has %d keys and continues at %v; want %d", db, byName, len(out.Items), out.Next, want)
				}
			}
		}
		c.Finalize()
		c.Wait(func() error {
			if n := c.Do(0, &op.CountDatabase{Space: op.SpaceKey})[0].Int; n != keys {
				return fmt.Errorf("counted %d keys, want %d", n, keys)
			}
			return nil
		})
		c.Do(0, &op.BeginFlush{Databases: op.AllDatabases})
		c.Wait(func() error {
			for _, r := range c.Nodes[0].Replicas() {
				if s := r.Machine().State(); s.Live[op.SpaceKey] != 0 || r.Machine().Flushing() {
					return fmt.Errorf("after a flush, partition %d has the state %+v", r.ID(), s)
				}
			}
			return nil
		})
	})
}
