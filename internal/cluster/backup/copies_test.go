package backup_test

import (
	"path/filepath"
	"testing"

	"kahuna/internal/cluster/node"
	"kahuna/internal/storage"
	"kahuna/mvcc/storetest"
)

// buildCopies makes a store keep copies of all its keys in name order.
func buildCopies(t *testing.T, s *storage.Store) {
	t.Helper()
	err := s.Checkpoint(func() {}) // Only flushed records get copies.
	if err == nil {
		err = s.Copies().Start()
	}
	for err == nil && s.Copies().InPass() {
		err = s.Copies().Step()
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestBackupOmitsTheCopies(t *testing.T) {
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		dir := t.TempDir()
		path := filepath.Join(dir, "full")
		base := save(t, old, filepath.Join(dir, "empty"), 0).ID
		fill(t, old)
		full := save(t, old, filepath.Join(dir, "full-before"), 0).Names
		incremental := save(t, old, filepath.Join(dir, "incremental-before"), base).Names

		buildCopies(t, old.Store())
		if got := save(t, old, path, 0).Names; got != full {
			t.Errorf("the full backup has %d rows, and had %d without the copies", got, full)
		}
		if got := save(t, old, filepath.Join(dir, "incremental"), base).Names; got != incremental {
			t.Errorf("the incremental backup has %d rows, and had %d without the copies", got, incremental)
		}
		if len(storetest.Pairs(t, old.Store(), storage.KindCopy)) == 0 {
			t.Fatal("the store has no copies")
		}

		restored := fresh(2)
		load(t, restored, path)
		same(t, content(t, old), content(t, restored))
		if copies := storetest.Pairs(t, restored.Store(), storage.KindCopy); len(copies) > 0 {
			t.Errorf("the restored store has %d copies", len(copies))
		}
	})
}
