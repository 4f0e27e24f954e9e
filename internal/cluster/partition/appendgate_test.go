package partition

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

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
