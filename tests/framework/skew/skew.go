// Package skew builds a kahuna binary whose wall clock can be set at run time. time.Now adds an
// offset from a file to the wall time and leaves the monotonic time unchanged, as setting a real
// clock does. The change is a build overlay, so the product's source is untouched. The build fails
// on a Go version whose time.Now has a different shape.
package skew

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"kahuna/internal/base/invariants"
	"kahuna/tests/framework"
)

const (
	anchor  = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
	changed = anchor + "\tsec, nsec = testClock.wrong(sec, nsec)\n"

	// inTime is added to package time.
	inTime = `package time

import (
	"sync/atomic"
	_ "unsafe"
)

type wrongClock struct{ nanos atomic.Int64 }

var testClock wrongClock

func (c *wrongClock) wrong(sec int64, nsec int32) (int64, int32) {
	off := c.nanos.Load()
	sec, off = sec+off/1e9, off%1e9+int64(nsec)
	for off < 0 {
		sec, off = sec-1, off+1e9
	}
	return sec + off/1e9, int32(off % 1e9)
}

//go:linkname setTestClock
func setTestClock(nanos int64) { testClock.nanos.Store(nanos) }
`
	// inMain is added to package main.
	inMain = `package main

import (
	"fmt"
	"os"
	"time"
	_ "unsafe"
)

//go:linkname setTestClock time.setTestClock
func setTestClock(nanos int64)

func init() {
	path := os.Getenv(%q)
	if path == "" {
		return
	}
	last, since := "", time.Now()
	look := func() {
		b, err := os.ReadFile(path)
		if err != nil {
			return
		}
		if string(b) != last {
			last, since = string(b), time.Now()
		}
		var off, permille int64
		if n, _ := fmt.Sscan(last, &off, &permille); n > 0 {
			setTestClock(off + permille*time.Since(since).Microseconds())
		}
	}
	look()
	go func() {
		for {
			look()
			time.Sleep(20 * time.Millisecond)
		}
	}()
}
`
)

// Build compiles the module at root into dir and returns the binary's path. The binary reads its
// clock offset from the file named by framework.ClockVariable. If version is not empty, the binary
// reports it as its commit. more has the contents of further files of the overlay, by their paths.
func Build(ctx context.Context, root, dir, version string, more map[string]string) (string, error) {
	overlay, err := writeOverlay(root, dir, more)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "kahuna"+version)
	ldflags := invariants.LinkerFlag
	if version != "" {
		ldflags += " -X kahuna/internal/app/version.commit=" + version +
			" -X kahuna/version.commit=" + version // the path in older releases
	}
	return path, framework.GoBuild(ctx, root, path, "-overlay", overlay, "-ldflags", ldflags)
}

// writeOverlay writes the overlay files and returns the path of their index.
func writeOverlay(root, dir string, more map[string]string) (string, error) {
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", err
	}
	if root, err = filepath.Abs(root); err != nil {
		return "", err
	}
	source := filepath.Join(strings.TrimSpace(string(out)), "src", "time")
	now, err := os.ReadFile(filepath.Join(source, "time.go"))
	if err != nil {
		return "", err
	}
	if strings.Count(string(now), anchor) != 1 {
		return "", fmt.Errorf("cannot patch time.Now of this Go version: update the anchor in package skew")
	}
	files := map[string]string{
		filepath.Join(source, "time.go"):            strings.Replace(string(now), anchor, changed, 1),
		filepath.Join(source, "zz_testclock.go"):    inTime,
		filepath.Join(root, "zz_testclock_main.go"): fmt.Sprintf(inMain, framework.ClockVariable),
	}
	maps.Copy(files, more)
	replace := map[string]string{}
	for name, text := range files {
		over := filepath.Join(dir, "over_"+filepath.Base(name))
		if err := os.WriteFile(over, []byte(text), 0o600); err != nil {
			return "", err
		}
		replace[name] = over
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, list, 0o600)
}
