package raftgroup

import (
	"context"
	"io"
	"sync"
	"time"

	"kahuna/internal/base/clock"
)

// pace bounds how many bytes of snapshots a node sends per second, all together: what replicas are copied with is taken from the same
// network, disk and processors that clients need.
type pace struct {
	perSec int64 // 0: as fast as it goes

	mu   sync.Mutex
	next time.Time // when the bytes that were taken so far are paid for
}

// take waits until n more bytes may go, or ctx ends.
func (p *pace) take(ctx context.Context, n int) {
	if p.perSec <= 0 || n <= 0 {
		return
	}
	now := time.Now()
	p.mu.Lock()
	if p.next.Before(now) {
		p.next = now
	}
	wait := p.next.Sub(now)
	p.next = p.next.Add(time.Duration(int64(n) * int64(time.Second) / p.perSec))
	p.mu.Unlock()
	if wait > 0 {
		clock.Pause(ctx, wait)
	}
}

// pacedReader reads at a pace that it shares with others.
type pacedReader struct {
	src  io.Reader
	pace *pace
	ctx  context.Context
}

func (r *pacedReader) Read(b []byte) (int, error) {
	n, err := r.src.Read(b)
	r.pace.take(r.ctx, n)
	return n, err
}
