// Package procs has Go run the process on one processor (GOMAXPROCS=1) while it does one small thing after the other, and on all at any other time.
//
// A write passes through a dozen goroutines. While a processor is idle, Go wakes a thread for each of them, which finds nothing to do, or takes the
// work to where the caches are cold. With one processor there is none to wake. Nothing but speed rests on the choice. See docs/adr/0021.
package procs

import (
	"context"
	"os"
	"runtime"
	"sync"
	"time"
)

// window is how often the load is judged.
const window = 50 * time.Millisecond

// process is the state of what there is only one of. Invariant: not narrow while holds > 0.
var process struct {
	sync.Mutex
	narrow bool // it runs on one processor
	holds  int
	held   bool // at some time in this window
}

// Govern chooses between one processor and all until ctx ends, and leaves all. It returns at once where the environment has GOMAXPROCS.
func Govern(ctx context.Context) {
	if os.Getenv("GOMAXPROCS") != "" || runtime.GOMAXPROCS(0) == 1 {
		return
	}
	defer choose(false)
	var p policy
	for m := newMeter(); ; {
		select {
		case <-time.After(window):
			choose(p.next(m.read()))
		case <-ctx.Done():
			return
		}
	}
}

// Hold gives the process all processors at once, and keeps it so until Release. It is for work that keeps one for a millisecond or more.
func Hold() {
	process.Lock()
	defer process.Unlock()
	process.holds++
	process.held = true
	set(false)
}

// Release ends a Hold. The process keeps all processors for at least a window.
func Release() {
	process.Lock()
	defer process.Unlock()
	process.holds--
}

// choose ends a window.
func choose(narrow bool) {
	process.Lock()
	defer process.Unlock()
	set(narrow && !process.held)
	process.held = process.holds > 0
}

// set needs the lock. A change stops all goroutines for a moment, as the garbage collector does.
func set(narrow bool) {
	switch {
	case narrow == process.narrow:
	case narrow:
		runtime.GOMAXPROCS(1)
	default:
		runtime.SetDefaultGOMAXPROCS() // which follows the limits of a container again
	}
	process.narrow = narrow
}
