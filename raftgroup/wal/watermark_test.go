package wal

import (
	"os"
	"path/filepath"
	"testing"
)

// A process killed between writing and syncing the watermark leaves one that a power failure can
// revert. The next process must sync it before it removes the segments below it.
func TestOpenSyncsWatermarkBeforeUse(t *testing.T) {
	dir := t.TempDir()
	o, err := options(dir).withDefaults()
	check(t, err)
	check(t, createWatermark(o))
	setMark(t, dir, func(m *watermark) { m.first = 2 })
	leftover := segmentPath(dir, 1)
	check(t, os.WriteFile(leftover, nil, 0o600))
	synced := false
	o.Sync = func(f *os.File) error {
		synced = synced || filepath.Base(f.Name()) == watermarkName
		if _, err := os.Stat(leftover); err != nil && !synced {
			t.Error("a segment was removed under a watermark that is not durable")
		}
		return nil
	}
	l := open(t, o)
	if _, err := os.Stat(leftover); err == nil || !synced {
		t.Error("nothing was removed, or the watermark is not durable")
	}
	check(t, l.Close())
}
