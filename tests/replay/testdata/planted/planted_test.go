// Package planted has the subjects of the tests of the replay.
package planted

import (
	cryptorand "crypto/rand"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// grantTwice lets two goroutines take one lock. With a gap, both can find it free.
func grantTwice(t *testing.T, gap bool) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var takers sync.WaitGroup
		holders := 0
		for range 2 {
			takers.Go(func() {
				mu.Lock()
				defer mu.Unlock()
				if holders > 0 {
					return
				}
				if gap {
					mu.Unlock()
					mu.Lock()
				}
				holders++
			})
		}
		takers.Wait()
		if holders != 1 {
			t.Errorf("the lock has %d holders", holders)
		}
	})
}

func TestWithGap(t *testing.T)    { grantTwice(t, true) }
func TestWithoutGap(t *testing.T) { grantTwice(t, false) }

// TestRealClock takes a decision from the real clock, which no seed controls.
func TestRealClock(t *testing.T) {
	pause := time.Duration(time.Now().UnixNano() % int64(time.Hour))
	synctest.Test(t, func(*testing.T) { time.Sleep(pause) })
}

var garbage []byte

// TestOrders reports one sample of each source of disorder, beside collections and syncs of a real disk.
func TestOrders(t *testing.T) {
	const n = 30
	debug.SetGCPercent(1)
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	order := func(before func()) (order []int) {
		finished := make(chan int, n)
		for i := range n {
			go func() { before(); finished <- i }()
		}
		for range n {
			order = append(order, <-finished)
		}
		return order
	}
	synctest.Test(t, func(t *testing.T) {
		report := func(source string, sample any) { t.Attr(source, fmt.Sprint(sample)) }
		report("goroutines", order(func() {
			garbage = make([]byte, 1<<20)
			file.WriteString("text")
			file.Sync()
		}))
		report("timers", order(func() { time.Sleep(time.Second) }))

		report("timers-in-select", order(func() {
			garbage = make([]byte, 1<<20)
			select {
			case <-time.After(time.Second):
			case <-time.After(time.Second):
				time.Sleep(time.Second)
			}
		}))

		closed, cases := make(chan int), ""
		close(closed)
		names, pointers, interfaces := map[string]int{}, map[*int]int{}, map[any]int{}
		for i := range n {
			select {
			case <-closed:
				cases += "a"
			case <-closed:
				cases += "b"
			}
			names[fmt.Sprint(i)], pointers[new(i)], interfaces[new(i)] = i, i, i
		}
		report("select", cases)
		report("names", slices.Collect(maps.Values(names)))
		report("pointers", slices.Collect(maps.Values(pointers)))
		report("interfaces", slices.Collect(maps.Values(interfaces)))
		report("math/rand", rand.Uint64())
		report("crypto/rand", cryptorand.Text())
	})
}
