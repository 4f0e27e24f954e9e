package partition

import (
	"slices"
	"sync/atomic"
	"time"
)

// requestOverlap lets several entries wait for a distant oracle at once, and proposes them in order.
// Only the propose goroutine calls run and drain.
type requestOverlap struct {
	// done has a channel for each of the latest entries, oldest first. It is closed when the entry has
	// been proposed or has failed.
	done []chan struct{}
	// took is the duration of the last request.
	took atomic.Int64
	// reordered is set when an entry must request timestamps again, because the oracle has served the
	// requests out of order. Its new ones are above those of the entries behind it, so these must do the
	// same. That would never end if more entries joined them.
	reordered atomic.Bool
}

const (
	// requestsPerRoundTrip spaces the requests. Closer ones would save little time and cost more CPU.
	requestsPerRoundTrip = 4
	// requestsMax limits the entries that wait while the oracle does not respond.
	requestsMax = 2 * requestsPerRoundTrip
)

// run calls request in the background, and then propose once the earlier entries are done. It returns
// when the next entry may be built. bytes is the size of the entry.
func (o *requestOverlap) run(bytes int, request, propose func()) {
	var previous chan struct{}
	if n := len(o.done); n > 0 {
		previous = o.done[n-1]
	}
	done, spacing := make(chan struct{}), time.Duration(o.took.Load())/requestsPerRoundTrip
	o.done = append(o.done, done)
	go func() {
		defer close(done)
		began := time.Now()
		request()
		o.took.Store(int64(time.Since(began)))
		if previous != nil {
			<-previous
		}
		propose()
	}()
	// The appendGate counts an entry only once it has been proposed, so a large one must not be passed.
	if o.reordered.Load() || bytes > overlapBytesMax/requestsPerRoundTrip {
		o.drain()
		return
	}
	select {
	case <-done:
	case <-time.After(spacing):
	}
	if len(o.done) == requestsMax {
		<-o.done[0]
		o.done = slices.Delete(o.done, 0, 1)
	}
}

// drain waits until all entries are done.
func (o *requestOverlap) drain() {
	for _, done := range o.done {
		<-done
	}
	o.done = o.done[:0]
	o.reordered.Store(false)
}
