package backup_test

import (
	"os"
	"testing"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// A name with the database tag is migrated from a backup of version 1. In a later backup it was
// already out of reach, and is reported.
func TestRestoreOfALegacyName(t *testing.T) {
	name := append(op.Tag(), "abc"...)
	for version, want := range map[op.ClusterVersion]backup.Restored{op.V1: {Keys: 1}, op.V2: {Legacy: 1, LegacyName: string(name)}} {
		e, err := archive.NewEncoder(archive.Header{ID: 10}, version, "")
		if err != nil {
			t.Fatal(err)
		}
		e.Rows(op.AppendRow(nil, &op.Row{Name: op.Key(name), Type: byte(mvcc.TypeString), Rev: 1, Value: []byte("v")}), 1)
		e.End()
		path := t.TempDir() + "/backup"
		if err := os.WriteFile(path, e.Take(), 0o600); err != nil {
			t.Fatal(err)
		}
		clustertest.RunNode(t, 2, func(t *testing.T, n *node.Node) {
			done, err := restore(t, n, backup.LoadOptions{}, path)
			found := do(t, n, &op.Get{Key: op.DB(0).Qualify(name)})[0].Found
			if err != nil || done != want || found != (version == op.V1) {
				t.Errorf("version %s: restored %+v, %v, and found is %t; want %+v", version, done, err, found, want)
			}
		})
	}
}
