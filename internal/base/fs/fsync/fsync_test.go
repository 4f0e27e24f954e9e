package fsync

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestMkdirAllSyncsEachNewEntry(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "groups", "7")
	for _, want := range [][]string{{"groups", "7"}, nil} {
		var synced []string
		err := mkdirAll(dir, func(parent string) error {
			entries, err := os.ReadDir(parent)
			for _, e := range entries {
				synced = append(synced, e.Name())
			}
			return err
		})
		if err != nil || !slices.Equal(synced, want) {
			t.Errorf("synced the entries %q with error %v, want %q", synced, err, want)
		}
	}
}
