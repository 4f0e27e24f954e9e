package partition

import (
	"context"

	"kahuna/internal/op"
)

// readBytesMax is the size of results after which a replica answers the remaining reads of a batch
// with op.Again. The router repeats those.
const readBytesMax = 2 << 20

// ReadSlots limits the concurrent short reads from a node's store. The size of a result is unknown
// until it has been read, so this limit bounds the memory of results that are not charged to a client
// yet. The CPU gate does the same for range reads. A nil ReadSlots has no limit.
type ReadSlots struct{ slots chan struct{} }

// NewReadSlots returns n slots, or nil if n is 0.
func NewReadSlots(n int) *ReadSlots {
	if n == 0 {
		return nil
	}
	return &ReadSlots{make(chan struct{}, n)}
}

// readSlot is a slot that is in use. The zero value needs no release.
type readSlot chan struct{}

// acquire waits for a slot.
func (s *ReadSlots) acquire(ctx context.Context) (readSlot, error) {
	if s == nil {
		return nil, nil
	}
	select {
	case s.slots <- struct{}{}: // avoids ctx.Done, which may start a timer
		return s.slots, nil
	default:
	}
	select {
	case s.slots <- struct{}{}:
		return s.slots, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s readSlot) release() {
	if s != nil {
		<-s
	}
}

// appendAgain appends n results that make the router repeat their reads.
func appendAgain(results []op.Result, n int) []op.Result {
	for range n {
		results = append(results, op.Result{Status: op.Again})
	}
	return results
}

func dataBytes(results []op.Result) (n int) {
	for i := range results {
		n += results[i].DataBytes()
	}
	return n
}
