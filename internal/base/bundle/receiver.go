package bundle

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/workerpool"
	"kahuna/internal/base/codec"
	"kahuna/internal/base/round"
)

var errUnknownToken = errors.New("the part of the bundle has timed out or has been collected")

// timeoutMax limits the timeout of a part, which is also how long the receiver may keep it.
const timeoutMax = 24 * time.Hour

// Handler handles the parts of bundles.
type Handler struct {
	// Expect, unless it is nil, is called with the requests of a bundle before they are handled.
	Expect func(requests [][]byte)
	// Handle takes ownership of a request, and encodes any error in the response. It must return soon after ctx has ended.
	Handle func(ctx context.Context, request []byte) (response []byte)
}

// Receiver handles the messages of Senders.
type Receiver struct {
	ctx     context.Context
	handler Handler
	running *workerpool.Pool[*part]
	kept    sync.Map // The *part of each token.
}

// NewReceiver returns a receiver whose parts end with ctx.
func NewReceiver(ctx context.Context, h Handler) *Receiver {
	r := &Receiver{ctx: ctx, handler: h}
	r.running = workerpool.New(ctx, r.handlePart)
	return r
}

// Wait waits for the parts that are running. The context of NewReceiver must have ended.
func (r *Receiver) Wait() { r.running.Wait() }

// part is a received request.
type part struct {
	of       *progress
	ctx      context.Context
	cancel   context.CancelFunc
	request  []byte
	response []byte // set before finished is closed
	finished chan struct{}
}

// progress decides when a bundle gets its response.
type progress struct {
	parts    int32
	finished atomic.Int32
	lag      *time.Timer   // started by the first part that finishes
	all      chan struct{} // closed by the last one
}

// Receive handles a message and takes ownership of it.
func (r *Receiver) Receive(ctx context.Context, message []byte) ([]byte, error) {
	d := codec.NewDecoder(message)
	if d.Byte() == messageCollect {
		return r.collect(ctx, d.Fixed64())
	}
	if len(message) > BytesMax {
		return nil, codec.ErrMalformed
	}
	var timeouts []time.Duration
	var requests [][]byte
	for d.More() {
		timeouts = append(timeouts, time.Duration(min(d.Uint(), uint64(timeoutMax.Microseconds())))*time.Microsecond)
		requests = append(requests, slices.Clip(d.Bytes()))
	}
	if d.Bad() || len(requests) == 0 {
		return nil, codec.ErrMalformed
	}
	if r.handler.Expect != nil {
		r.handler.Expect(requests)
	}
	p := &progress{parts: int32(len(requests)), lag: time.NewTimer(timeoutMax), all: make(chan struct{})}
	defer p.lag.Stop()
	parts := make([]part, len(requests))
	for i := range parts {
		parts[i] = part{of: p, request: requests[i], finished: make(chan struct{})}
		parts[i].ctx, parts[i].cancel = context.WithTimeout(r.ctx, timeouts[i])
		r.running.Go(&parts[i])
	}
	select {
	case <-p.all:
	case <-p.lag.C:
	case <-ctx.Done():
		for i := range parts {
			parts[i].cancel()
		}
		return nil, ctx.Err()
	}
	return r.respond(parts), nil
}

func (r *Receiver) handlePart(p *part) {
	p.response = r.handler.Handle(p.ctx, p.request)
	close(p.finished)
	switch p.of.finished.Add(1) {
	case p.of.parts:
		close(p.of.all)
	case 1:
		p.of.lag.Reset(round.Lag)
	}
}

// respond encodes the responses that are available and fit, and keeps the other parts.
func (r *Receiver) respond(parts []part) []byte {
	b := make([]byte, 0, 64*len(parts))
	for i := range parts {
		if p := &parts[i]; p.hasFinished() && len(b)+len(p.response) <= BytesMax {
			b = codec.AppendBytes(append(b, partFinished), p.response)
			p.cancel()
		} else {
			b = binary.LittleEndian.AppendUint64(append(b, partKept), r.keep(p))
		}
	}
	return b
}

func (p *part) hasFinished() bool {
	select {
	case <-p.finished:
		return true
	default:
		return false
	}
}

// keep returns the token of a part, which is valid until the part's deadline or its collection. It is not 0.
func (r *Receiver) keep(p *part) uint64 {
	token := rand.Uint64() | 1
	r.kept.Store(token, p)
	context.AfterFunc(p.ctx, func() { r.kept.Delete(token) })
	return token
}

// collect waits for a kept part. If its caller gives up, the part ends as a message of its own would.
func (r *Receiver) collect(ctx context.Context, token uint64) ([]byte, error) {
	kept, ok := r.kept.LoadAndDelete(token)
	if !ok {
		return nil, errUnknownToken
	}
	p := kept.(*part)
	defer p.cancel()
	select {
	case <-p.finished:
		return p.response, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
