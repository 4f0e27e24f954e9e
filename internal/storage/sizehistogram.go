package storage

import (
	"math/bits"
	"sync/atomic"
)

// sizeHistogram counts sizes by the power of two above them. It is safe for concurrent use.
type sizeHistogram [32]atomic.Int64

func (h *sizeHistogram) add(size int64) { h[bits.Len64(uint64(size))].Add(1) }

func (h *sizeHistogram) clear() {
	for i := range h {
		h[i].Store(0)
	}
}

// largest returns an upper bound of the sum of the n largest sizes, which is at most twice that sum.
func (h *sizeHistogram) largest(n int64) (sum int64) {
	for i := len(h) - 1; i >= 0; i-- {
		count := min(n, h[i].Load())
		sum += count << i
		n -= count
	}
	return sum
}
