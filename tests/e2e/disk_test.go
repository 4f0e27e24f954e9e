//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
	"kahuna/tests/workload/durability"
)

// diskReserve is the --disk-reserve-bytes of these tests, and diskBytes the size of their disks.
const (
	diskReserve = 48 << 20
	diskBytes   = 320 << 20

	logVolumeBytes = 256 << 20
)

// TestFullDisk fills the disk below the reserve, through the server's writes and through another
// file. Writes return TRYAGAIN and change nothing, reads continue, and writes resume when there is
// space.
func TestFullDisk(t *testing.T) {
	for name, logBytes := range map[string]int64{"one volume": 0, "data volume": logVolumeBytes} {
		t.Run(name+" by its own writes", func(t *testing.T) {
			v, o := smallVolumes(t, logBytes)
			fullDisk(t, v.data, o, func(s *framework.Server) {
				fillUp(t, v.data.Mount, diskReserve+24<<20) // the server fills the rest
				writeUntilRefused(t, s)
			})
		})
		t.Run(name+" by another program", func(t *testing.T) {
			v, o := smallVolumes(t, logBytes)
			fullDisk(t, v.data, o, func(*framework.Server) { fillUp(t, v.data.Mount, diskReserve/2) })
		})
	}
	t.Run("log volume", func(t *testing.T) {
		v, o := smallVolumes(t, logVolumeBytes)
		fillUp(t, v.log.Mount, 12<<20) // With room for two segments, the log would alternate between them.
		fullDisk(t, v.log, o, func(s *framework.Server) {
			writeUntilRefused(t, s)
			requireFullLogVolume(t, s)
		})
	})
}

func fullDisk(t *testing.T, d *framework.Disk, o framework.ServerConfig, fill func(*framework.Server)) {
	_, seed := newRand(t)
	s := start(t, o)
	w := durability.New("", 8, seed)
	k := work(w, s.Listen)
	k.until(t, 200)
	before := w.Counts()
	fill(s)
	awaitRefusals(t, k, 100)
	k.rest()
	during := w.Counts().Sub(before)
	check(t, w, s, durability.Depth{All: true}, "while the disk is full")
	c := connect(t, s.Listen)
	r := do(t, c, "SET", "x", "y")
	if text := r.Err(); !strings.HasPrefix(text, "TRYAGAIN ") || !strings.Contains(text, "disk") {
		t.Errorf("while the disk is full SET answers %s", r)
	}
	makeRoom(t, d.Mount)
	awaitWrites(t, c)
	k = work(w, s.Listen)
	k.until(t, 200)
	k.rest()
	check(t, w, s, durability.Depth{Resolve: true, All: true}, "with room again")
	s.Kill()
	s = start(t, o)
	check(t, w, s, durability.Depth{Resolve: true, All: true}, "after a restart")
	stop(t, s)
	t.Logf("while full: %v; at all: %v; error replies: %s", during, w.Counts(), w.Rejections())
}

// onEachVolume runs a test for the only volume of a server, and for each of two.
func onEachVolume(t *testing.T, test func(*testing.T, *framework.Disk, framework.ServerConfig)) {
	t.Run("one volume", func(t *testing.T) {
		v, o := smallVolumes(t, 0)
		test(t, v.data, o)
	})
	t.Run("data volume", func(t *testing.T) {
		v, o := smallVolumes(t, logVolumeBytes)
		test(t, v.data, o)
	})
	t.Run("log volume", func(t *testing.T) {
		v, o := smallVolumes(t, logVolumeBytes)
		test(t, v.log, o)
	})
}

// smallVolumes calls newVolumes for a small disk and returns a server configuration for it.
func smallVolumes(t *testing.T, logBytes int64) (volumes, framework.ServerConfig) {
	v := newVolumes(t, diskBytes, logBytes)
	return v, framework.ServerConfig{Dir: v.dataDir(),
		Args: append([]string{"--disk-reserve-bytes", fmt.Sprint(diskReserve), "--memtable-bytes", "33554432"}, small...)}
}

// TestDiskFilledToTheLastByte fills the disk completely, faster than the server checks its free
// space. The server may exit, but must have all acknowledged writes once there is space.
func TestDiskFilledToTheLastByte(t *testing.T) { onEachVolume(t, diskFilledToTheLastByte) }

func diskFilledToTheLastByte(t *testing.T, d *framework.Disk, o framework.ServerConfig) {
	_, seed := newRand(t)
	s := start(t, o)
	w := durability.New("", 8, seed)
	k := work(w, s.Listen)
	k.until(t, 300)
	w.End()
	fillUp(t, d.Mount, 0)
	<-k.done
	select {
	case <-s.Ended():
		e := &framework.ExitError{Code: s.ExitCode(), Log: s.Log()}
		t.Logf("the server ended with exit code %d: %q", e.Code, e.Message())
	case <-time.After(2 * time.Second):
		err := w.Check(s.Listen, durability.Depth{All: true})
		requireNoViolations(t, w, "while the disk is full")
		if err != nil { // allowed only if the server has exited
			if _, late := s.Wait(); late != nil {
				t.Fatalf("while the disk is full: %v, %v", err, late)
			}
		}
		t.Logf("the server goes on; %v", err)
		s.Kill()
	}
	requireNoViolations(t, w, "under load")
	makeRoom(t, d.Mount)
	s = start(t, o)
	check(t, w, s, durability.Depth{Resolve: true, All: true}, "with room again")
	k = work(w, s.Listen)
	k.until(t, 100)
	k.rest()
	stop(t, s)
	t.Logf("%v", w.Counts())
}

// TestStopOnAFullDisk checks that a server on a completely full disk stops cleanly and loses
// nothing.
func TestStopOnAFullDisk(t *testing.T) { onEachVolume(t, stopOnAFullDisk) }

func stopOnAFullDisk(t *testing.T, d *framework.Disk, o framework.ServerConfig) {
	_, seed := newRand(t)
	s := start(t, o)
	w := durability.New("", 8, seed)
	k := work(w, s.Listen)
	k.until(t, 300)
	k.rest()
	fillUp(t, d.Mount, 0)
	stop(t, s)
	makeRoom(t, d.Mount)
	s = start(t, o)
	check(t, w, s, durability.Depth{Resolve: true, All: true}, "with room again")
	stop(t, s)
	t.Logf("%v", w.Counts())
}

func makeRoom(t *testing.T, dir string) {
	t.Helper()
	if err := os.Remove(ballast(dir)); err != nil {
		t.Fatal(err)
	}
}

// ballast is the file that fills the disk.
func ballast(dir string) string { return filepath.Join(dir, "ballast") }

// fillUp fills the disk except for the given number of bytes.
func fillUp(t *testing.T, dir string, leave int64) {
	t.Helper()
	f, err := os.Create(ballast(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if n := free(t, dir) - leave; n > 0 {
		if err := unix.Fallocate(int(f.Fd()), 0, 0, n); err != nil && leave > 0 {
			t.Fatal(err)
		}
	}
	if block := make([]byte, 4096); leave == 0 {
		for err == nil { // the remainder
			_, err = f.Seek(0, 2)
			if err == nil {
				_, err = f.Write(block)
			}
		}
	}
}

func free(t *testing.T, dir string) int64 {
	t.Helper()
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		t.Fatal(err)
	}
	return int64(s.Bavail) * s.Bsize
}

// writeUntilRefused writes large values until the server rejects one.
func writeUntilRefused(t *testing.T, s *framework.Server) {
	t.Helper()
	c := connect(t, s.Listen)
	value := strings.Repeat("v", 256<<10)
	for i := range 4000 {
		r, err := c.Do("SET", fmt.Sprint("fill", i), value)
		if err != nil {
			s.Wait()
			t.Fatalf("SET: %v; the server's log:\n%s", err, tail(s.Log()))
		}
		if text := r.Err(); text != "" {
			if !strings.HasPrefix(text, "TRYAGAIN ") {
				t.Errorf("SET answers %s", r)
			}
			return
		}
	}
	t.Fatal("the disk can't be filled")
}

// awaitRefusals waits until n more operations were rejected.
func awaitRefusals(t *testing.T, k *working, n int64) {
	t.Helper()
	limit := time.Now().Add(60 * time.Second)
	for from := k.world.Counts().Rejected; k.world.Counts().Rejected < from+n; {
		if time.Now().After(limit) {
			t.Fatalf("operations are not refused: %v", k.world.Counts())
		}
		select {
		case <-k.done:
			t.Fatalf("the load ended:\n%s", report(k.world))
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// awaitWrites waits until the server accepts writes again.
func awaitWrites(t *testing.T, c *wire.Conn) {
	t.Helper()
	limit := time.Now().Add(60 * time.Second)
	for {
		r := do(t, c, "SET", "x", "y")
		if r.Err() == "" {
			return
		}
		if time.Now().After(limit) {
			t.Fatalf("with room again SET answers %s", r)
		}
	}
}
