package privatetmp

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestVanishes(t *testing.T) {
	const machine = `20 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw
21 20 0:30 / /tmp rw shared:2 - tmpfs tmpfs rw
22 20 0:31 / /dev/shm rw shared:3 - tmpfs tmpfs rw
23 20 0:32 / /mnt/ram rw shared:4 - tmpfs tmpfs rw
`
	namespace := strings.ReplaceAll(machine, "shared:", "shared:9 master:")
	const bound = `30 21 0:30 /systemd-private-1f-kahuna.service-Ab/tmp /tmp rw shared:9 master:2 - tmpfs tmpfs rw
31 20 8:1 /var/tmp/systemd-private-1f-kahuna.service-Cd/tmp /var/tmp rw shared:9 master:1 - ext4 /dev/sda1 rw
`
	const disconnected = `30 21 0:40 / /tmp rw shared:9 - tmpfs tmpfs rw
31 20 0:41 / /var/tmp rw shared:9 - tmpfs tmpfs rw
`
	const incoming = "32 20 0:25 /systemd/propagate/kahuna.service /run/systemd/incoming ro master:5 - tmpfs tmpfs rw\n"
	const volume = "33 30 8:2 / /tmp/volume rw shared:9 master:6 - ext4 /dev/sda2 rw\n"
	temporary := []string{"/tmp", "/tmp/x/y", "/var/tmp/x", "/dev/shm"}
	paths := append([]string{"/tmp/volume/x", "/tmpfiles", "/var/lib/kahuna", "/mnt/ram/x"}, temporary...)
	for name, test := range map[string]struct {
		mounts           string
		startedBySystemd bool
		want             []string
	}{
		"a shell":                         {machine, false, nil},
		"a unit without a namespace":      {machine, true, nil},
		"a unit without PrivateTmp":       {namespace + incoming, true, nil},
		"a container with a tmpfs":        {namespace + disconnected, false, nil},
		"bound directories":               {namespace + bound + volume, false, temporary},
		"a tmpfs":                         {namespace + disconnected + volume, true, temporary},
		"a tmpfs and a wrapper's process": {namespace + disconnected + incoming + volume, false, temporary},
	} {
		mounts := parseMounts(test.mounts)
		got := slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return !vanishes(path, mounts, test.startedBySystemd) })
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: %q vanish, want %q", name, got, test.want)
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
