package bundle

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/base/async/workerpool"
	"kahuna/internal/base/codec"
	"kahuna/internal/base/round"
)

// CallFunc sends a message to the Receiver of a node, and takes ownership of it. It returns ErrAlone only if the node has
// certainly not handled the message.
type CallFunc func(ctx context.Context, to string, message []byte) (response []byte, err error)

// Sender sends the bundles of a node.
type Sender struct {
	ctx     context.Context
	call    CallFunc
	running *workerpool.Pool[*bundle]
}

// NewSender returns a sender whose calls end with ctx.
func NewSender(ctx context.Context, call CallFunc) *Sender {
	return &Sender{ctx: ctx, call: call, running: workerpool.New(ctx, (*bundle).send)}
}

// Wait waits for the bundles in flight. The context of NewSender must have ended.
func (s *Sender) Wait() { s.running.Wait() }

// bundle leaves when all its reservations have been used or released, or after round.Gathering.
type bundle struct {
	sender *Sender
	to     string

	mu       sync.Mutex
	missing  int // reservations to wait for; 0 once the bundle has left
	timer    *time.Timer
	parts    []*Reservation
	bytes    int
	answered chan struct{} // closed when the parts have their outcomes
}

// Reservation is the place of one part in a bundle. One goroutine uses it at a time. A nil Reservation is a used one.
type Reservation struct {
	bundle   *bundle
	used     bool
	request  []byte
	deadline time.Time
	// The outcome is a response, a token or an error.
	response []byte
	token    uint64
	err      error
}

// Reserve begins a bundle with n parts for a node. With fewer than two parts, all reservations are nil.
func (s *Sender) Reserve(to string, n int) []*Reservation {
	reservations := make([]*Reservation, n)
	if n < 2 {
		return reservations
	}
	b := &bundle{sender: s, to: to, missing: n, parts: make([]*Reservation, 0, n), answered: make(chan struct{})}
	for i := range reservations {
		reservations[i] = &Reservation{bundle: b}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.timer = time.AfterFunc(round.Gathering, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.arrive(b.missing)
	})
	return reservations
}

// arrive stops waiting for n reservations. It requires b.mu.
func (b *bundle) arrive(n int) {
	if b.missing == 0 {
		return
	}
	b.missing -= n
	if b.missing == 0 {
		b.timer.Stop()
		b.sender.running.Go(b)
	}
}

// Release lets the bundle leave without the part, unless Call has used the reservation.
func (r *Reservation) Release() { r.use("", nil, time.Time{}) }

// use reports whether a request has become a part of the bundle. It needs a deadline for that.
func (r *Reservation) use(to string, request []byte, deadline time.Time) (added bool) {
	if r == nil || r.used {
		return false
	}
	r.used = true
	b := r.bundle
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.arrive(1)
	bytes := b.bytes + partOverheadBytes + len(request)
	fits := b.missing > 0 && bytes <= BytesMax
	if !fits || to != b.to || deadline.IsZero() {
		return false
	}
	r.request, r.deadline = request, deadline
	b.parts, b.bytes = append(b.parts, r), bytes
	return true
}

// Call sends a request to a node as a part of the bundle, and waits for its response. It returns ErrAlone if the bundle
// has left, is full, has no other part, is for another node or could not be sent. The caller must not modify request
// afterwards, unless the error is ErrAlone.
func (r *Reservation) Call(ctx context.Context, to string, request []byte) ([]byte, error) {
	deadline, _ := ctx.Deadline()
	if !r.use(to, request, deadline) {
		return nil, ErrAlone
	}
	select {
	case <-r.bundle.answered:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if r.token == 0 || r.err != nil {
		return r.response, r.err
	}
	response, err := r.bundle.sender.call(ctx, to, binary.LittleEndian.AppendUint64([]byte{messageCollect}, r.token))
	if err != nil { // The error is not wrapped, because it may claim that nothing was handled.
		return nil, fmt.Errorf("collecting a response from %s: %v", to, err)
	}
	return response, nil
}

func (b *bundle) send() {
	defer close(b.answered)
	err := ErrAlone
	if len(b.parts) > 1 {
		err = b.exchange()
	}
	for _, p := range b.parts {
		p.err = err
	}
}

func (b *bundle) exchange() error {
	now := time.Now()
	message, last := append(make([]byte, 0, b.bytes), messageBundle), now
	for _, p := range b.parts {
		message = codec.AppendUint(message, uint64(max(p.deadline.Sub(now).Microseconds(), 0)))
		message = codec.AppendBytes(message, p.request)
		if p.deadline.After(last) {
			last = p.deadline
		}
	}
	ctx, cancel := context.WithDeadline(b.sender.ctx, last)
	defer cancel()
	response, err := b.sender.call(ctx, b.to, message)
	if errors.Is(err, ErrAlone) {
		return ErrAlone
	}
	if err != nil {
		return err
	}
	d := codec.NewDecoder(response)
	for _, p := range b.parts {
		if d.Byte() == partFinished {
			p.response = d.Bytes()
		} else {
			p.token = d.Fixed64()
		}
	}
	return d.End()
}
