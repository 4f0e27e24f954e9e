package wal

import (
	"os"
	"path/filepath"
	"testing"
)

// A process that is killed between a write of the mark and its sync leaves a mark that a power cut can take back. The next one must not
// go by it before it is durable: the segments that it says are not needed would be missing then.
func TestMarkIsDurableBeforeItIsGoneBy(t *testing.T) {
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
			t.Error("a segment is removed by a mark that is not durable")
		}
		return nil
	}
	l := open(t, o)
	if _, err := os.Stat(leftover); err == nil || !synced {
		t.Error("nothing was removed, or the mark is not durable")
	}
	check(t, l.Close())
}
