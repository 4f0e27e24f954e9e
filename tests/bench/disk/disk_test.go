package disk

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestControllers(t *testing.T) {
	for _, test := range []struct {
		file, text string
		want       map[string]string // nil: no controller
	}{
		{"blkio", "", map[string]string{"blkio.throttle.write_bps_device": "7:3 125000000", "blkio.throttle.write_iops_device": "7:3 3000"}},
		{"cgroup.subtree_control", "cpu io\n", map[string]string{"io.max": "7:3 wbps=125000000 wiops=3000"}},
		{"cgroup.subtree_control", "cpu memory\n", nil},
		{"other", "", nil},
	} {
		root, cgroup := t.TempDir(), t.TempDir()
		if err := os.WriteFile(filepath.Join(root, test.file), []byte(test.text), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := findController(root)
		if test.want == nil {
			if err == nil || !strings.Contains(err.Error(), "write +io") {
				t.Errorf("%s with %q: got %v, want an error with advice", test.file, test.text, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := c.limit(cgroup, "7:3"); err != nil {
			t.Fatal(err)
		}
		for file, want := range test.want {
			if got, err := os.ReadFile(filepath.Join(cgroup, file)); string(got) != want {
				t.Errorf("%s: got %q, %v, want %q", file, got, err, want)
			}
		}
	}
}
