package meta_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/storage"
)

// afterPowerFailure returns the entries that a store would have after a power failure at this moment.
func afterPowerFailure(t *testing.T, dir, prefix string) []meta.Entry {
	t.Helper()
	copied := filepath.Join(disktest.Dir(t), "store")
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	store, err := storage.Open(storage.Options{Dir: copied, MemTableBytes: 4 << 20, BootID: "the next boot", Logger: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	entries, err := meta.New(meta.Deps{Store: store, Replica: func() *partition.Replica { return nil }}).Local(prefix)
	if err != nil {
		t.Fatal(err)
	}
	return entries
}

func TestDurableEntriesSurviveAPowerFailure(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		store, dir := c.Nodes[0].Meta(), filepath.Join(c.Config(0).DataDir, "store")
		expect := func(count int, version uint64) {
			t.Helper()
			if entries, err := store.LocalDurable(meta.UsersPrefix); err != nil || len(entries) != count {
				t.Fatalf("read %v, %v", entries, err)
			}
			if kept := afterPowerFailure(t, dir, meta.UsersPrefix); len(kept) != count || count > 0 && kept[0].Version != version {
				t.Errorf("a power failure leaves %v, want %d entries of version %d", kept, count, version)
			}
		}
		var version uint64
		for _, value := range []string{"created", "changed"} {
			var err error
			if version, err = store.Put(t.Context(), meta.UsersPrefix+"ann", []byte(value), version); err != nil {
				t.Fatal(err)
			}
			expect(1, version)
		}
		if err := store.Delete(t.Context(), meta.UsersPrefix+"ann", version); err != nil {
			t.Fatal(err)
		}
		expect(0, 0)
	})
}

func TestUnchangedEntriesNeedNoCheckpoint(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		if _, err := c.Nodes[0].Meta().Put(t.Context(), meta.UsersPrefix+"ann", []byte("v"), 0); err != nil {
			t.Fatal(err)
		}
		c.Stop(0)
		c.Open(0)
		c.WaitReady(0)
		path := filepath.Join(c.Config(0).DataDir, "store", "CHECKPOINT")
		before, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if entries, err := c.Nodes[0].Meta().LocalDurable(meta.UsersPrefix); err != nil || len(entries) != 1 {
			t.Fatalf("read %v, %v", entries, err)
		}
		if after, err := os.Stat(path); err != nil || !os.SameFile(before, after) {
			t.Errorf("the first read after a start has replaced the checkpoint: %v", err)
		}
	})
}
