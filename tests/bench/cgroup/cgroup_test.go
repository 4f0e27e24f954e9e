package cgroup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// newRoot returns a directory in which the given controllers of version 2 are enabled.
func newRoot(t *testing.T, enabled string) string {
	t.Helper()
	root := t.TempDir()
	if err := os.WriteFile(filepath.Join(root, "cgroup.subtree_control"), []byte(enabled), 0o600); err != nil {
		t.Fatal(err)
	}
	return root
}

func TestLimits(t *testing.T) {
	type files = map[string]string
	limitCPU := func(share float64) func(*Group) error {
		return func(g *Group) error { return g.LimitCPU(share) }
	}
	for _, test := range []struct {
		controller Controller
		limit      func(*Group) error
		v1, v2     files
	}{
		{IO, func(g *Group) error { return g.LimitWrites("7:3", 500, 30) },
			files{"blkio.throttle.write_bps_device": "7:3 500", "blkio.throttle.write_iops_device": "7:3 30"}, files{"io.max": "7:3 wbps=500 wiops=30"}},
		{CPU, limitCPU(0.25), files{"cpu.cfs_quota_us": "25000", "cpu.cfs_period_us": "100000"}, files{"cpu.max": "25000 100000"}},
		{CPU, limitCPU(0.005), files{"cpu.cfs_quota_us": "1000", "cpu.cfs_period_us": "200000"}, files{"cpu.max": "1000 200000"}},
		{CPU, limitCPU(0), files{"cpu.cfs_quota_us": "1000", "cpu.cfs_period_us": "1000000"}, files{"cpu.max": "1000 1000000"}},
		{CPU, (*Group).UnlimitCPU, files{"cpu.cfs_quota_us": "-1"}, files{"cpu.max": "max"}},
	} {
		v1 := t.TempDir()
		if err := os.Mkdir(filepath.Join(v1, test.controller.v1), 0o700); err != nil {
			t.Fatal(err)
		}
		for root, written := range map[string]files{v1: test.v1, newRoot(t, "cpu io\n"): test.v2} {
			g, err := New(root, test.controller)
			if err != nil {
				t.Fatal(err)
			}
			if err := test.limit(g); err != nil {
				t.Fatal(err)
			}
			for file, want := range written {
				if got, err := os.ReadFile(filepath.Join(g.dir, file)); string(got) != want {
					t.Errorf("%s: got %q, %v, want %q", file, got, err, want)
				}
			}
		}
	}
}

func TestUnavailableController(t *testing.T) {
	for _, root := range []string{t.TempDir(), newRoot(t, "cpuset memory\n")} {
		for _, c := range []Controller{IO, CPU} {
			if _, err := New(root, c); err == nil || !strings.Contains(err.Error(), "write +"+c.v2) {
				t.Errorf("%s: got %v, want an error with advice", c.v2, err)
			}
		}
	}
}
