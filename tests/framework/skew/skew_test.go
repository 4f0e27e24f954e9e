package skew

import (
	"path/filepath"
	"testing"
)

// The build with another clock depends on the text of Go's own source: a new version of Go may need another anchor. Only the overlay
// is made here; the campaign builds with it.
func TestOverlayFitsThisGo(t *testing.T) {
	if _, err := writeOverlay(filepath.Join("..", "..", ".."), t.TempDir()); err != nil {
		t.Error(err)
	}
}
