package watchset

import "time"

const (
	windowMin = 2
	windowMax = 1024
	// poolBytesPerRead limits the window on a node with little memory.
	poolBytesPerRead = 2 << 20
	// A full window may stand still for stallTime, and longer after large pages, which take longer to read.
	stallTime        = 100 * time.Millisecond
	stallTimePerByte = time.Microsecond
)

// window limits how many watches of a set are in their first read. A client that reconnects adds all its watches
// at once, and each may have a page of megabytes, whose size is unknown until it has been read.
//
// The window doubles with each round of small pages, and shrinks until pages of the recent size fit into heldBytesMax.
// A read can also wait for seconds, for a transaction or a leader. It must not delay the other watches, so a window
// that stands still forgets its reads.
type window struct {
	size      int
	sizeMax   int
	pageBytes int // The size of the largest recent page.
	used      int
	epoch     slot      // The slot of the reads that count as used.
	moved     time.Time // When a read last began or completed.
}

// slot is the place of a read in a window, or 0.
type slot uint64

// newWindow returns the window for a node whose clients share poolBytes.
func newWindow(poolBytes int64) window {
	return window{size: windowMin, sizeMax: int(min(poolBytes/poolBytesPerRead, windowMax)), epoch: 1}
}

func (w *window) full() bool { return w.used >= w.size }

func (w *window) take() slot {
	w.used++
	w.moved = time.Now()
	return w.epoch
}

// complete releases the slot of a read that has returned a page of a size.
func (w *window) complete(s *slot, bytes int) {
	if *s == 0 {
		return
	}
	w.release(s)
	w.pageBytes = max(bytes, w.pageBytes-w.pageBytes/8)
	w.resize(w.size + 1)
	w.moved = time.Now()
}

func (w *window) resize(wanted int) {
	w.size = max(windowMin, min(wanted, w.sizeMax, heldBytesMax/max(w.pageBytes, 1)))
}

func (w *window) release(s *slot) {
	if *s == w.epoch {
		w.used--
	}
	*s = 0
}

func (w *window) untilStalled() time.Duration {
	return stallTime + time.Duration(w.pageBytes)*stallTimePerByte - time.Since(w.moved)
}

// forgetStalled empties and doubles a full window that has stood still.
func (w *window) forgetStalled() {
	if w.full() && w.untilStalled() <= 0 {
		w.epoch++
		w.used = 0
		w.resize(2 * w.size)
	}
}
