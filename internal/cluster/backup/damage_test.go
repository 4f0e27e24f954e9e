package backup_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// A page of garbage covers the checksum of a block, which Badger takes for the end of the table.
func TestNoBackupOfADamagedTable(t *testing.T) {
	for _, incremental := range []bool{false, true} {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.Start(t, dir, 1, 1)
			defer c.Close()
			var since op.Timestamp
			if incremental {
				since = save(t, c.Nodes[0], filepath.Join(dir, "base"), 0).ID
			}
			var writes []op.Op
			for i := range 500 {
				writes = append(writes, set(fmt.Sprint("key", i), strings.Repeat("value", 20)))
			}
			c.Do(0, writes...)
			c.Stop(0) // This writes a table.
			c.Open(0)
			c.WaitReady(0)
			fault := c.Expect(0)
			garbleValues(t, filepath.Join(dir, "0", "store"))

			path := filepath.Join(dir, "backup")
			info, err := saver(c.Nodes[0]).Save(t.Context(), path, since)
			if _, missing := os.Stat(path); err == nil || missing == nil {
				t.Errorf("incremental %t: the backup has %d names: %v", incremental, info.Names, err)
			}
			if _, damaged := errors.AsType[*storage.DamagedError](<-fault); !damaged {
				t.Error("the node did not stop because of the damage")
			}
			_ = c.Nodes[0].Close() // It repeats the fault.
			c.Nodes[0] = nil
		})
	}
}

// garbleValues overwrites a page in the middle of the values in a store's tables.
func garbleValues(t *testing.T, dir string) {
	tables, _ := filepath.Glob(filepath.Join(dir, "*.sst"))
	for _, path := range tables {
		content, err := os.ReadFile(path)
		if first := bytes.Index(content, []byte("valuevalue")); err == nil && first >= 0 {
			var f *os.File
			if f, err = os.OpenFile(path, os.O_WRONLY, 0); err == nil {
				_, err = f.WriteAt(bytes.Repeat([]byte{0xA5}, 4096), int64(first+20_000))
				err = errors.Join(err, f.Close())
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// The backup runs on another node than the leader that has lost a sequence.
func TestNoBackupOfAPartitionThatLostRecords(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, dir, 3, 1)
		defer c.Close()
		name := op.Name{Space: op.SpaceSeq, Key: []byte("orders")}
		c.Do(0, &op.SeqNext{Name: name.Key, Count: 1})
		id := c.Nodes[0].Router().State().Ranges[0].ID
		leader := c.AwaitLeader(id)
		b := c.Nodes[leader].Store().NewBatch()
		key := storage.AppendCurrent(nil, name)
		value, _, err := b.Get(key)
		value = bytes.Clone(value)
		b.Delete(key)
		if err := errors.Join(err, b.Commit()); err != nil {
			t.Fatal(err)
		}
		_, err = saver(c.Nodes[(leader+1)%3]).Save(t.Context(), filepath.Join(dir, "backup"), 0)
		if !errors.Is(err, router.ErrFault) || !strings.Contains(err.Error(), "found 0 sequences instead of 1") {
			t.Errorf("the backup returned %v", err)
		}
		b = c.Nodes[leader].Store().NewBatch()
		b.Set(key, value)
		if err := b.Commit(); err != nil {
			t.Fatal(err)
		}
		save(t, c.Nodes[0], filepath.Join(dir, "backup"), 0)
	})
}
