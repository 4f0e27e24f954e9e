package skew

import (
	"path/filepath"
	"testing"
)

// The overlay depends on Go's source text, so a new Go version may need a new anchor. This test
// only writes the overlay; the chaos test builds with it.
func TestOverlayFitsThisGo(t *testing.T) {
	if _, err := writeOverlay(filepath.Join("..", "..", ".."), t.TempDir(), nil); err != nil {
		t.Error(err)
	}
}
