package wal

import (
	"bytes"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
)

// A power failure leaves all keys of a SetAll or none, whichever of its sectors were written. The negative control sets each key by itself.
func TestSetAllIsAtomic(t *testing.T) {
	value := bytes.Repeat([]byte("v"), 600)
	together := func(g *Group) {
		check(t, g.SetAll(map[string][]byte{"a": value, "c": value}, map[string]uint64{"b": 1}))
	}
	apart := func(g *Group) {
		check(t, g.Set([]byte("a"), value))
		check(t, g.SetUint64([]byte("b"), 1))
		check(t, g.Set([]byte("c"), value))
	}
	if counts := keysAfterTornWrites(t, together); len(counts) != 2 || !counts[0] || !counts[3] {
		t.Errorf("the numbers of recovered keys are %v, want 0 and 3", counts)
	}
	if counts := keysAfterTornWrites(t, apart); !counts[1] {
		t.Errorf("the negative control recovers %v keys", counts)
	}
}

// keysAfterTornWrites recovers from every subset of the sectors of each batch, and returns the numbers of keys that it has found.
func keysAfterTornWrites(t *testing.T, write func(*Group)) map[int]bool {
	const sector = 512
	var names syncedNames
	var current atomic.Pointer[Log]
	var images [][]byte // the segment before the first batch, and after each
	o := options(t.TempDir())
	o.SegmentBytes = 8 << 10
	o.Sync = func(f *os.File) error {
		if l := current.Load(); l == nil || !isSegment(f) || f != l.current().f {
			return names.sync(f)
		}
		image, err := os.ReadFile(f.Name())
		images = append(images, image)
		return err
	}
	l, base := open(t, o), t.TempDir()
	names.copyCrashed(t, o.Dir, base)
	current.Store(l)
	segment := filepath.Base(l.current().f.Name())
	check(t, o.Sync(l.current().f))
	write(l.Group(1))
	current.Store(nil)
	check(t, l.Close())

	counts := map[int]bool{}
	for i, after := range images[1:] {
		var changed []int
		for at := 0; at < len(after); at += sector {
			if !bytes.Equal(images[i][at:at+sector], after[at:at+sector]) {
				changed = append(changed, at)
			}
		}
		for subset := range 1 << len(changed) {
			torn, dir := bytes.Clone(images[i]), t.TempDir()
			for bit, at := range changed {
				if subset>>bit&1 == 1 {
					copy(torn[at:], after[at:at+sector])
				}
			}
			check(t, os.CopyFS(dir, os.DirFS(base)))
			check(t, os.WriteFile(filepath.Join(dir, segment), torn, 0o600))
			recovered := open(t, options(dir))
			counts[len(recovered.Group(1).keys)] = true
			check(t, recovered.Close())
		}
	}
	return counts
}
