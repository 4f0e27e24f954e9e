package partition

import (
	"sync/atomic"

	"kahuna/internal/base/async/notify"
)

// appendGate delays building the next entry, so that batches that arrive in the meantime can join
// it. Every entry costs messages and an fsync on each node. The gate normally opens when the previous
// entry has been applied. If the quorum or the oracle is distant, it opens when that entry is in the
// local log, so that round trips overlap. It stays closed while several entries with more than
// overlapBytesMax are in flight: reads at a timestamp wait for them, and they cannot be withdrawn.
type appendGate struct {
	data  *atomic.Pointer[byte] // identifies the entry that holds the gate, or nil
	early *atomic.Bool          // the gate opens when that entry is stored
	// entries and bytes describe the entries between begin and completed.
	entries, bytes *atomic.Int64
	ended          chan struct{} // buffered, so that wait misses no change
}

const overlapBytesMax = 256 << 10

func newAppendGate() appendGate {
	return appendGate{new(atomic.Pointer[byte]), new(atomic.Bool), new(atomic.Int64), new(atomic.Int64), make(chan struct{}, 1)}
}

func (w appendGate) begin(data []byte, early bool) {
	w.entries.Add(1)
	w.bytes.Add(int64(len(data)))
	w.early.Store(early)
	w.data.Store(&data[0])
}

// stored is called when the write of an entry to the local log has ended.
func (w appendGate) stored(data []byte) {
	if w.early.Load() {
		w.end(data)
	}
}

// end opens the gate. It ignores all entries but the current one.
func (w appendGate) end(data []byte) {
	if len(data) > 0 && w.data.CompareAndSwap(&data[0], nil) {
		notify.Send(w.ended)
	}
}

// completed is called once for each entry, when it is no longer in flight.
func (w appendGate) completed(data []byte) {
	w.entries.Add(-1)
	w.bytes.Add(-int64(len(data)))
	w.data.CompareAndSwap(&data[0], nil)
	notify.Send(w.ended)
}

// wait waits until the gate is open.
func (w appendGate) wait() {
	for w.data.Load() != nil || w.entries.Load() > 1 && w.bytes.Load() > overlapBytesMax {
		<-w.ended
	}
}
