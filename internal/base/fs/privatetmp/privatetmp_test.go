package privatetmp

import (
	"os"
	"path/filepath"
	"testing"
)

func TestVanishes(t *testing.T) {
	const machine = `20 1 8:1 / / rw - ext4 /dev/sda1 rw
21 20 0:30 / /tmp rw - tmpfs tmpfs rw
22 20 0:31 / /dev/shm rw - tmpfs tmpfs rw
`
	const unit = machine + `23 21 0:30 /systemd-private-1f-kahuna.service-Ab/tmp /tmp rw - tmpfs tmpfs rw
24 20 8:1 /var/tmp/systemd-private-1f-kahuna.service-Cd/tmp /var/tmp rw - ext4 /dev/sda1 rw
25 23 8:2 / /tmp/bound rw - ext4 /dev/sda2 rw
`
	for path, want := range map[string]bool{
		"/tmp": true, "/tmp/x/y": true, "/var/tmp/x": true, "/dev/shm": true, "/tmp/bound/x": false, "/tmpfiles": false, "/var/lib/kahuna": false,
	} {
		if vanishes(path, unit) != want || vanishes(path, machine) {
			t.Errorf("%s vanishes in the unit: %v, outside: %v", path, vanishes(path, unit), vanishes(path, machine))
		}
	}
}

func TestResolveFollowsLinksAboveAMissingDirectory(t *testing.T) {
	target, link := resolve(t.TempDir()), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(target, link); err != nil {
		t.Fatal(err)
	}
	if got := resolve(filepath.Join(link, "new", "deeper")); got != target {
		t.Errorf("got %s, want %s", got, target)
	}
}
