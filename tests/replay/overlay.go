package main

import (
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// added has the files that the overlay adds to the standard library.
//
//go:embed all:_std
var added embed.FS

// patch changes one place of the standard library. The anchor must occur exactly once in the file. In the
// replacement, $ stands for the anchor.
type patch struct{ file, anchor, replacement string }

var patches = []patch{
	// The goroutines of a bubble take turns; see replayState.
	{"runtime/synctest.go", "type synctestBubble struct {", "$ replay replayState;"},
	{"runtime/synctest.go", "bubble := &synctestBubble{", "$ replay: newReplayState(gp),"},
	{"runtime/synctest.go", "total := bubble.total", `$; println("` + digestPrefix + `", hex(bubble.replay.digest))`},
	{"runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", "$ if gp.bubble.replayHold(gp) { return };"},
	{"runtime/proc.go", "\n\tif bubble != nil {\n\t\tbubble.decActive()", "\nbubble.replayPass(gp)$"}, // in park_m
	{"runtime/proc.go", "func goexit0(gp *g) {", "$ gp.bubble.replayPass(gp);"},
	{"runtime/proc.go", "if preempted && sched.gcwaiting.Load() {", "if !preempted && gp.bubble.replayRequeue(gp) { schedule() }; $"},
	{"runtime/proc.go", "\t}\n\tgoschedImpl(gp, false)", "\t}\n\tgoschedImpl(gp, true)"}, // goschedguarded_m serves preemption.
	{"runtime/coro.go", "setGNoWB(&mp.curg, gnext)", "$; if gnext.bubble != nil { gnext.bubble.replay.turn.set(gnext) }"},
	{"runtime/mgc.go", "\nfunc GC() {", "$ bubble := getg().bubble; getg().bubble = nil; defer func() { getg().bubble = bubble }();"},
	{"internal/sync/mutex.go", "starvationThresholdNs = 1e6", "starvationThresholdNs = 1e18"},

	// A goroutine can lose the turn before it uses a channel or a mutex.
	{"runtime/chan.go", "block bool, callerpc uintptr) bool {", "$ replayYield();"},
	{"runtime/chan.go", "block bool) (selected, received bool) {", "$ replayYield();"},
	{"runtime/chan.go", "func closechan(c *hchan) {", "$ replayYield();"},
	{"runtime/select.go", "block bool) (int, bool) {", "$ replayYield();"},
	{"sync/mutex.go", "func (m *Mutex) Lock() {", "$ replayYield();"},
	{"sync/mutex.go", "m.mu.Unlock()", "$; replayYield()"},
	{"sync/rwmutex.go", "func (rw *RWMutex) RLock() {", "$ replayYield();"},
	{"sync/runtime.go", "\nfunc throw(", "\n//go:linkname replayYield runtime.replayYield\nfunc replayYield()$"},

	// Only runtime.GC empties the pools, and their mutex does not yield.
	{"runtime/mgc.go", "if poolcleanup != nil {", "if poolcleanup != nil && work.userForced {"},
	{"sync/pool.go", "allPoolsMu.Lock()", "allPoolsMu.mu.Lock()"},
	{"sync/pool.go", "allPoolsMu.Unlock()", "allPoolsMu.mu.Unlock()"},

	// Random numbers come from the seed, except for the names of temporary files, which processes share.
	{"runtime/rand.go", "func rand() uint64 {", "$ if gp := getg(); gp == gp.m.curg { return replaySource().next() };"},
	{"runtime/rand.go", "func maps_rand() uint64 {", "$ return replayPeek();"},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "randn(uint32(norder + 1))"},
	{"crypto/internal/sysrand/rand.go", "\t\"os\"", "$; \"math/rand/v2\""},
	{"crypto/internal/sysrand/rand.go", "func Read(b []byte) {", "$ for i := range b { b[i] = byte(rand.Uint64()) }; return;"},
	{"os/tempfile.go", "runtime_rand runtime.rand", "runtime_rand runtime.cheaprand64"},

	// A timer draws its rank among equal ones only once, because select schedules timers in the order of their addresses.
	{"runtime/time.go", "t.rand = cheaprand()", ""},
	{"runtime/time.go", "func (t *timer) init(f func(arg any, seq uintptr, delay int64), arg any) {", "$ if getg().bubble != nil { t.rand = rand32() };"},

	// The order of a map does not depend on the process.
	{"internal/runtime/maps/runtime.go", "linknamestd bootstrapRand runtime.bootstrapRand", "linkname bootstrapRand runtime.replayHashKey"},
	{"internal/runtime/maps/runtime.go", "func runtime_mapassign(typ *abi.MapType, m *Map, key unsafe.Pointer) unsafe.Pointer {", "$ recordAssignment(typ, key);"},
	{"internal/runtime/maps/runtime_fast64.go", "func runtime_mapassign_fast64ptr(typ *abi.MapType, m *Map, key unsafe.Pointer) unsafe.Pointer {",
		"$ recordAssignment(typ, unsafe.Pointer(&key));"},
	{"internal/runtime/maps/table.go", "it.clearSeq = m.clearSeq", "$; it.sortByAssignment()"},
	{"internal/runtime/maps/table.go", "func (it *Iter) Next() {", "$ if it.dirIdx == sortedIter { it.nextSorted(); return };"},

	// Subtests run one at a time, each with its own generator.
	{"testing/testing.go", "func (t *T) Parallel() {", "$ return;"},
	{"testing/testing.go", "\nfunc tRunner(t *T, fn func(t *T)) {",
		"\n//go:linkname replayBegin runtime.replayBegin\nfunc replayBegin(string)$ if !t.isSynctest { replayBegin(t.name) };"},
}

// writeOverlay writes the changed files of the standard library in src to dir. It returns the argument of go build's -overlay.
func writeOverlay(src, dir string) (string, error) {
	files := map[string]string{}
	for _, p := range patches {
		if files[p.file] == "" {
			text, err := os.ReadFile(filepath.Join(src, p.file))
			if err != nil {
				return "", fmt.Errorf("the replay does not fit this Go toolchain: %w; %s", err, adviceOnToolchain)
			}
			files[p.file] = string(text)
		}
		if n := strings.Count(files[p.file], p.anchor); n != 1 {
			return "", fmt.Errorf("the replay does not fit this Go toolchain: %s has %q %d times instead of once; %s", p.file, p.anchor, n, adviceOnToolchain)
		}
		files[p.file] = strings.Replace(files[p.file], p.anchor, strings.ReplaceAll(p.replacement, "$", p.anchor), 1)
	}
	for _, name := range []string{"runtime/replay.go", "internal/runtime/maps/replay.go"} {
		text, _ := fs.ReadFile(added, "_std/"+name) // The build fails without it.
		files[name] = string(text)
	}
	replace := map[string]string{}
	for name, text := range files {
		path := filepath.Join(dir, strings.ReplaceAll(name, "/", "_"))
		replace[filepath.Join(src, name)] = path
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	index, _ := json.Marshal(map[string]any{"Replace": replace}) // Strings always encode.
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, index, 0o600)
}

const adviceOnToolchain = "use the Go version of go.mod, or adapt tests/replay/overlay.go"
