package transport

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
)

// streamBody is the reader that a stream's handler gets. The connection's goroutine fills one
// buffer while the handler drains another.
type streamBody struct {
	ctx   context.Context
	full  chan []byte   // closed after end is set
	empty chan []byte   // buffers to be filled
	gone  chan struct{} // closed when the handler has returned
	end   error         // io.EOF, or why the stream ended early

	// Only the handler uses these fields.
	buf  []byte // being read
	rest []byte // the unread part of buf
}

const streamBuffers = 3 // one being filled, one waiting, one being read

func newStreamBody(ctx context.Context) *streamBody {
	b := &streamBody{ctx: ctx, full: make(chan []byte, 1), empty: make(chan []byte, streamBuffers), gone: make(chan struct{})}
	for range streamBuffers {
		b.empty <- nil
	}
	return b
}

// Read returns io.EOF only after the sender has sent the whole stream and all of it has arrived.
func (b *streamBody) Read(p []byte) (int, error) {
	if b.ctx.Err() != nil {
		return 0, context.Cause(b.ctx)
	}
	for len(b.rest) == 0 && len(p) > 0 {
		if err := b.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, b.rest)
	b.rest = b.rest[n:]
	return n, nil
}

func (b *streamBody) next() error {
	if b.buf != nil {
		b.empty <- b.buf
		b.buf = nil
	}
	select {
	case buf, ok := <-b.full:
		if !ok {
			return b.end
		}
		b.buf, b.rest = buf, buf
		return nil
	case <-b.ctx.Done():
		return context.Cause(b.ctx)
	}
}

// buffer returns a buffer to fill, or nil if the handler has stopped reading.
func (b *streamBody) buffer() []byte {
	select {
	case buf := <-b.empty:
		return buf
	case <-b.gone:
	case <-b.ctx.Done():
	}
	return nil
}

// put passes a full buffer to the handler, or drops it if the handler has stopped reading.
func (b *streamBody) put(buf []byte) {
	select {
	case b.full <- buf:
	case <-b.gone:
	case <-b.ctx.Done():
	}
}

// finish records how the stream ended.
func (b *streamBody) finish(err error) {
	b.end = err
	close(b.full)
}

// read reads the body and then waits for the sender to disconnect, which cancels the handler's
// context. It discards data that the handler does not read, so that the sender can see an early
// response.
func (in *inStream) read() {
	err := in.readBody()
	if err != io.EOF {
		in.cancel(err)
	}
	in.body.finish(err)
	if err == io.EOF {
		_, err = in.r.next(nil)
		in.cancel(fmt.Errorf("%w: the sender disconnected: %w", ErrStreamCut, err))
	}
}

// readBody returns io.EOF at the end of the body, and ErrStreamCut otherwise.
func (in *inStream) readBody() error {
	for total := uint64(0); ; {
		f, err := in.r.next(in.body.buffer())
		if err != nil {
			return fmt.Errorf("%w: %w", ErrStreamCut, noEOF(err))
		}
		switch {
		case f.kind == kindData:
			total += uint64(len(f.payload))
			in.body.put(f.payload)
		case f.kind == kindEnd && len(f.payload) == 8 && binary.LittleEndian.Uint64(f.payload) == total:
			return io.EOF
		case f.kind == kindAbort:
			return fmt.Errorf("%w: the sender aborted it: %s", ErrStreamCut, f.payload)
		default:
			return fmt.Errorf("%w: %w: kind %d, %d bytes, in a stream of %d", ErrStreamCut, errMalformed, f.kind, len(f.payload), total)
		}
	}
}
