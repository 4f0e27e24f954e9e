package backup_test

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"testing"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// fileOf returns a backup with one row, in the format of a cluster version.
func fileOf(t *testing.T, version op.ClusterVersion, row []byte) []byte {
	if version == op.V1 {
		file := []byte("kahuna backup 1\n")
		for _, frame := range []string{"\x01" + `{"id":10}`, "\x02" + string(row), "\x04" + `{"names":1}`} {
			file = binary.BigEndian.AppendUint32(file, uint32(len(frame)))
			file = binary.BigEndian.AppendUint32(file, crc32.Checksum([]byte(frame), crc32.MakeTable(crc32.Castagnoli)))
			file = append(file, frame...)
		}
		return file
	}
	e, err := archive.NewEncoder(archive.Header{ID: 10}, "")
	if err != nil {
		t.Fatal(err)
	}
	e.Rows(row, 1)
	e.End()
	return e.Take()
}

// A name with the database tag is migrated from a backup of version 1. In a later backup it was
// already out of reach, and is reported.
func TestRestoreOfALegacyName(t *testing.T) {
	name := append(op.Tag(), "abc"...)
	for version, want := range map[op.ClusterVersion]backup.Restored{op.V1: {Keys: 1}, op.V2: {Legacy: 1, LegacyName: string(name)}} {
		row := op.AppendRow(nil, &op.Row{Name: op.Key(name), Type: op.TypeString, Rev: 1, Value: []byte("v")})
		path := t.TempDir() + "/backup"
		if err := os.WriteFile(path, fileOf(t, version, row), 0o600); err != nil {
			t.Fatal(err)
		}
		clustertest.RunNode(t, 2, func(t *testing.T, n *node.Node) {
			done, err := restore(t, n, backup.LoadOptions{}, path)
			done.Ahead = 0 // The header of the file has no wall clock.
			found := do(t, n, &op.Get{Key: op.DB(0).Qualify(name)})[0].Found
			if err != nil || done != want || found != (version == op.V1) {
				t.Errorf("version %s: restored %+v, %v, and found is %t; want %+v", version, done, err, found, want)
			}
		})
	}
}
