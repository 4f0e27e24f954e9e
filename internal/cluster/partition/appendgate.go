package partition

import "sync/atomic"

// appendGate delays building the next entry until the previous one is in the local log. The next
// entry could not be written any sooner, and batches that arrive in the meantime can join it. It
// may be written while the previous one is being applied.
type appendGate struct {
	data  *atomic.Pointer[byte] // identifies the entry being written, or nil
	ended signal
}

func newAppendGate() appendGate { return appendGate{new(atomic.Pointer[byte]), newSignal()} }

func (w appendGate) begin(data []byte) { w.data.Store(&data[0]) }

// end is called when an entry has been written or has failed. It ignores all entries but the
// current one.
func (w appendGate) end(data []byte) {
	if len(data) > 0 && w.data.CompareAndSwap(&data[0], nil) {
		w.ended.notify()
	}
}

// wait waits until no entry is being written.
func (w appendGate) wait() {
	for w.data.Load() != nil {
		<-w.ended
	}
}
