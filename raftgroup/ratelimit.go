package raftgroup

import (
	"context"
	"io"

	"golang.org/x/time/rate"
)

const limiterBurstBytes = 64 << 10

// newLimiter returns a rate limiter for snapshot bytes. Copying a replica competes with clients for
// the network, the disk and the CPU. A rate of 0 means unlimited.
func newLimiter(bytesPerSec int64) *rate.Limiter {
	if bytesPerSec <= 0 {
		return rate.NewLimiter(rate.Inf, 0)
	}
	return rate.NewLimiter(rate.Limit(bytesPerSec), limiterBurstBytes)
}

// limitedReader reads at the rate of a limiter, which several readers may share. After ctx ends it
// reads at full speed, so that an installation in progress still completes.
type limitedReader struct {
	src     io.Reader
	limiter *rate.Limiter
	ctx     context.Context
}

func (r *limitedReader) Read(b []byte) (int, error) {
	n, err := r.src.Read(b[:min(len(b), limiterBurstBytes)])
	_ = r.limiter.WaitN(r.ctx, n)
	return n, err
}
