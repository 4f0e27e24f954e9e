package backup_test

import (
	"errors"
	"path/filepath"
	"testing"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

func TestSequencesAreRefusedBeforeTheLoad(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		full, incremental, o := filepath.Join(dir, "full"), filepath.Join(dir, "incremental"), backup.LoadOptions{RefuseSequences: true}
		do(t, old, &op.Set{Key: []byte("k"), Value: []byte("v")})
		base := save(t, old, full, 0)
		do(t, old, &op.SeqNext{Name: []byte("orders"), Count: 1})
		save(t, old, incremental, base.ID)

		n := fresh(1)
		if _, err := restore(t, n, o, full, incremental); !errors.Is(err, backup.ErrSequences) || len(content(t, n)) > 0 {
			t.Errorf("with a sequence: %v after loading %q", err, content(t, n))
		}
		if _, err := restore(t, n, o, full); err != nil {
			t.Errorf("without a sequence: %v", err)
		}
	})
}
