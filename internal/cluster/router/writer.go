package router

import (
	"context"
	"sync/atomic"
)

// Writer is what Turns knows of one client connection. The zero value is ready for use, and is safe for concurrent use.
type Writer struct {
	grace atomic.Bool
	// mayResend is set by ExpectResend.
	mayResend atomic.Bool
	// left is set once a write has ended with ErrWriterLeft.
	left atomic.Bool
}

// SetGrace sets whether the client's writes wait out the grace of a pessimistic transaction. By default they do not.
func (w *Writer) SetGrace(waits bool) { w.grace.Store(waits) }

// ExpectResend records that the client may close its connection in order to send its writes to another node. A write that
// waits for its turn then ends with ErrWriterLeft, as during a grace.
func (w *Writer) ExpectResend() { w.mayResend.Store(true) }

type writerKey struct{}

// WithWriter returns a context whose writes belong to w.
func WithWriter(ctx context.Context, w *Writer) context.Context {
	return context.WithValue(ctx, writerKey{}, w)
}

func writerOf(ctx context.Context) *Writer {
	if w, ok := ctx.Value(writerKey{}).(*Writer); ok {
		return w
	}
	return new(Writer)
}
