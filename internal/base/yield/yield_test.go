package yield

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

// One yield to CPU-bound goroutines disables the following yields.
func TestSlowYieldDisablesYielding(t *testing.T) {
	var over atomic.Bool
	var computing sync.WaitGroup
	for range 2 * runtime.GOMAXPROCS(0) {
		computing.Go(func() {
			for !over.Load() {
			}
		})
	}
	defer computing.Wait()
	defer over.Store(true)
	for skipping.Load() == 0 {
		Times(1)
	}
	for left := int64(skipCalls) - 1; left >= 0; left-- {
		if Times(1); skipping.Load() != left {
			t.Fatalf("%d calls left to skip, want %d", skipping.Load(), left)
		}
	}
}

// Batcher stops yielding after many single-item batches and resumes after a larger one.
func TestBatcher(t *testing.T) {
	var c Batcher
	leaves := func() bool {
		skipping.Store(1) // A call that would yield decrements this.
		defer skipping.Store(0)
		c.Yield(1)
		return skipping.Load() == 0
	}
	for range aloneMax {
		if !leaves() {
			t.Fatal("yielding stopped too soon")
		}
		c.Record(1)
	}
	if leaves() {
		t.Error("yielding did not stop")
	}
	if c.Record(2); !leaves() {
		t.Error("yielding did not resume")
	}
}
