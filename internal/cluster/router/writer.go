package router

import (
	"context"
	"sync/atomic"
	"time"
)

// Writer is what Turns knows of one client connection. A grace can exceed the timeout of the client's library, which
// then sends its whole pipeline again. The zero value is ready for use, and is safe for concurrent use.
type Writer struct {
	timeout  atomic.Int64 // a time.Duration, or 0 if it is unknown
	began    atomic.Int64 // the time.Duration from writerEpoch to the start of the pipeline
	commands atomic.Int64 // in the pipeline
	// left is set once a write has ended with ErrWriterLeft.
	left atomic.Bool
}

var writerEpoch = time.Now()

// SetTimeout records how long the client waits for the replies to a pipeline.
func (w *Writer) SetTimeout(d time.Duration) {
	w.timeout.Store(int64(d))
	w.began.Store(int64(time.Since(writerEpoch)))
}

// HasTimeout reports whether the client's timeout is known.
func (w *Writer) HasTimeout() bool { return w.timeout.Load() > 0 }

// BeginPipeline starts the client's timeout.
func (w *Writer) BeginPipeline(commands int) {
	w.commands.Store(int64(commands))
	if w.HasTimeout() {
		w.began.Store(int64(time.Since(writerEpoch)))
	}
}

// spareTime returns the time until the client gives up, less that of a write for each command of the pipeline and one more.
func (w *Writer) spareTime(write time.Duration) (d time.Duration, known bool) {
	timeout := w.timeout.Load()
	left := time.Duration(w.began.Load()+timeout) - time.Since(writerEpoch)
	return left - time.Duration(w.commands.Load()+1)*write, timeout > 0
}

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
