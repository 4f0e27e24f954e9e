package partition

import (
	"sync/atomic"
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
			w.begin(mine, false)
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
			w.end(mine) // committed
			w.end(mine) // and applied
			<-passed
		}
	})
}

func TestAppendGateOpensAtTheCommitUnlessItIsEarly(t *testing.T) {
	for _, early := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			gate, entry := newAppendGate(), []byte("entry")
			var open atomic.Bool
			gate.begin(entry, early)
			go func() {
				gate.wait()
				open.Store(true)
			}()
			expect := func(when string, want bool) {
				t.Helper()
				if synctest.Wait(); open.Load() != want {
					t.Errorf("early %v: open is %v %s", early, open.Load(), when)
				}
			}
			gate.end([]byte("another"))
			expect("after another entry's commit", false)
			gate.stored(entry)
			expect("after the local write", early)
			gate.end(entry)
			expect("after the commit", true)
		})
	}
}

func TestAppendGateLimitsTheBytesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate, proposed := newAppendGate(), make(chan []byte, 10)
		go func() {
			for _, size := range []int{1, 1, 1, overlapBytesMax, overlapBytesMax, 1} {
				gate.wait()
				entry := make([]byte, size)
				gate.begin(entry, true)
				gate.stored(entry)
				proposed <- entry
			}
		}()
		for _, want := range []int{4, 3, 2, 2, 2, 1} {
			if synctest.Wait(); len(proposed) != want {
				t.Errorf("%d entries are in flight, want %d", len(proposed), want)
			}
			gate.completed(<-proposed)
		}
	})
}

// An entry of another leader, or an earlier one, does not open the gate. One large entry does not close it.
func TestAppendGateFollowsItsOwnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate, own := newAppendGate(), make([]byte, 2*overlapBytesMax)
		gate.begin(own, false)
		gate.end([]byte("other"))
		if gate.data.Load() == nil {
			t.Error("another entry has opened the gate")
		}
		gate.end(own)
		gate.wait()
	})
}
