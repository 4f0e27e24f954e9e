package partition

import (
	"testing"
	"testing/synctest"
)

// The gate opens only for the current entry, and tolerates repeated notifications.
func TestAppendGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newAppendGate()
		w.wait() // no entry is being written
		for range 3 {
			mine, other := []byte("mine"), []byte("other")
			w.begin(mine)
			passed := make(chan struct{})
			go func() { w.wait(); close(passed) }()
			w.end(other)
			w.end(nil)
			synctest.Wait()
			select {
			case <-passed:
				t.Fatal("another entry's end was taken for this one's")
			default:
			}
			w.end(mine) // written
			w.end(mine) // and applied
			<-passed
		}
	})
}
