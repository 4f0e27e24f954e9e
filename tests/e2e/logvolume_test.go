//go:build linux

package e2e

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

// volumes are the disks of one server. log is nil if the log has no volume of its own.
type volumes struct{ data, log *framework.Disk }

// newVolumes creates the disks, or skips the test. If logBytes is 0, it creates only one.
func newVolumes(t *testing.T, dataBytes, logBytes int64) volumes {
	v := volumes{data: disk(t, dataBytes)}
	if logBytes == 0 {
		return v
	}
	var err error
	v.log, err = framework.NewDiskAt(t.TempDir(), filepath.Join(v.dataDir(), "log"), logBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := v.log.Close(); err != nil {
			t.Error(err)
		}
	})
	return v
}

func (v volumes) dataDir() string { return filepath.Join(v.data.Mount, "data") }

// each calls fn for each disk. The log's comes first, because its path leads through the other.
func (v volumes) each(fn func(*framework.Disk) error) error {
	if v.log == nil {
		return fn(v.data)
	}
	return errors.Join(fn(v.log), fn(v.data))
}

// restore remounts the disks after a power cut.
func (v volumes) restore() error {
	if v.log == nil {
		return v.data.Restore()
	}
	return errors.Join(v.log.Close(), v.data.Restore(), v.log.Reopen(), v.log.Restore())
}

// requireFullLogVolume checks that a server which refuses writes names the log volume everywhere.
func requireFullLogVolume(t *testing.T, s *framework.Server) {
	t.Helper()
	c := connect(t, s.Listen)
	_, metrics, err := s.Get("/metrics")
	if err != nil {
		t.Fatal(err)
	}
	for want, text := range map[string]string{
		"(log volume: ":                        do(t, c, "SET", "x", "y").Err(),
		"the log volume of ":                   do(t, c, "CLUSTER", "STATUS").Text,
		"the log volume has no room":           s.Log(),
		`kahuna_disk_free_bytes{volume="log"}`: metrics,
		"\nkahuna_disk_free_bytes ":            metrics,
		"\nkahuna_writes_refused 1":            metrics,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in %.2000s", want, text)
		}
	}
}

// TestLogVolumeProcedures runs the commands of the manual, and makes the likely mistakes in between.
func TestLogVolumeProcedures(t *testing.T) {
	page := filepath.Join(root, "docs", "operations", "log-volume.md")
	empty := docrun.Blocks(t, page, "Empty both volumes", 1)[0]
	o := framework.ServerConfig{Dir: disk(t, 2<<30).Mount, Args: small}
	sh := docrun.NewShell(t, program)
	image := filepath.Join(sh.Dir, "log.img")
	sh.Replace = []string{"/var/lib/kahuna", o.Dir, "DATA", o.Dir, "/dev/sdc", image, "LABEL=kahuna-log", image, "/etc/fstab", "fstab",
		"kahuna:kahuna", "0:0", "systemctl", "true", "umount ", "umount ", "mount ", "mount --fstab fstab ", "sync\n", "sync -f " + o.Dir + "/log\n"}
	t.Cleanup(func() { _ = framework.Unmount(filepath.Join(o.Dir, "log")) }) // A failed test may not have mounted it.
	counts := func(want string) {
		t.Helper()
		s := start(t, o)
		if got := do(t, connect(t, s.Listen), "INCR", "n").String(); !strings.HasSuffix(got, want) {
			t.Errorf("INCR answers %s, want %s", got, want)
		}
		sh.Run("rm -f last.kahuna; kahuna backup last.kahuna --addr " + s.Listen)
		stop(t, s)
	}
	refuses := func(cause string) {
		t.Helper()
		const list = "find DATA -printf '%p %T@\n' -type f -exec cksum {} +"
		before := sh.Run(list)
		if message := refused(t, o).Message(); !strings.Contains(message, cause) {
			t.Errorf("the server says %q, want %q", message, cause)
		}
		if out, err := sh.Try("kahuna server --check --data-dir DATA"); err == nil || !strings.Contains(out, cause) {
			t.Errorf("the check says %q, want %q", out, cause)
		}
		if after := sh.Run(list); after != before {
			t.Errorf("the files have changed from\n%s\nto\n%s", before, after)
		}
	}

	counts("1")
	sh.Run("truncate -s 1G log.img; cp -a DATA/log outdated")
	sh.Run(docrun.Blocks(t, page, "Move the log", 1)[0])
	counts("2")
	sh.Run("umount DATA/log")
	refuses("the Raft log is missing")
	if out, err := sh.Try("kahuna recover DATA --data-dir store-only --sequence-skip 0"); err == nil || !strings.Contains(out, "mount the log volume") {
		t.Errorf("recover accepts a log volume that is not mounted: %s", out)
	}
	if out := sh.Run("kahuna recover DATA --data-dir store-only --sequence-skip 0 --allow-missing-ranges"); !strings.Contains(out, "has no log") {
		t.Errorf("recover does not report the missing log: %s", out)
	}
	if out, err := sh.Try("rmdir DATA/log; kahuna recover DATA --data-dir wrong --sequence-skip 0"); err == nil || !strings.Contains(out, "provide an empty directory") {
		t.Errorf("recover without a log directory gives no advice: %s", out)
	}
	sh.Run("cp -a outdated DATA/log")
	refuses("is an outdated copy")
	if out, err := sh.Try("kahuna recover DATA --data-dir wrong --sequence-skip 0"); err == nil {
		t.Errorf("recover accepts an outdated log: %s", out)
	}

	sh.Run("mount DATA/log; cp -a DATA survivor; rm -r DATA/{node.json,store,groups,LOCK}")
	refuses("holds a log, but")
	if out, _ := sh.Try("kahuna restore last.kahuna --data-dir DATA --sequence-skip 0"); !strings.Contains(out, "is not empty") {
		t.Errorf("restore accepts a used log volume: %s", out)
	}
	sh.Run(empty + "kahuna restore last.kahuna --data-dir DATA --sequence-skip 0")
	counts("3")
	sh.Run(empty + "kahuna recover survivor --data-dir DATA --sequence-skip 0")
	counts("3")
	sh.Run(empty)
	counts("1")
	sh.Run("test -d DATA/log/lost+found; umount DATA/log")
	refuses("belongs to node")

	sh.Run("rm -r DATA/log/*; mount DATA/log")
	sh.Run(docrun.Blocks(t, page, "Return to one volume", 1)[0])
	sh.Run("test ! -s fstab; test ! -e DATA/log/lost+found")
	counts("2")
}
