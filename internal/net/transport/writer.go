package transport

import (
	"cmp"
	"errors"
	"net"
	"sync"
	"time"

	"kahuna/internal/base/socket"
	"kahuna/internal/base/yield"
)

// writer batches frames: one write carries all frames that were queued during the previous write.
// It uses no timer. The sender of a connection's only call writes its frame itself, which saves
// waking the writer's goroutine.
type writer struct {
	conn    net.Conn
	direct  *socket.Conn  // the socket under conn, if frames may be written to it; else nil
	timeout time.Duration // for a write without progress
	maximum int           // limit on queued bytes

	mu      sync.Mutex
	work    sync.Cond // signals queued bytes or an error
	buf     []byte    // queued bytes
	count   int       // frames in buf
	spare   []byte    // the next buf
	writing bool      // a write is in progress
	err     error     // why the writer has stopped
	largeAt time.Time // when the last write of several pieces ended
}

const (
	spareBytesMax  = 1 << 20 // larger buffers are not reused
	directBytesMax = 64 << 10
)

func newWriter(s secured, l Limits) *writer {
	w := &writer{conn: s.conn, direct: s.direct, timeout: l.WriteTimeout, maximum: l.WriteBufferBytesMax}
	w.work.L = &w.mu
	return w
}

// send copies a frame into the queue. It returns ErrBusy if the queue is full, and another error if
// the connection has ended. After an error no part of the frame is sent. alone means that no other
// frame is likely to follow soon.
func (w *writer) send(kind byte, id uint64, prefix, body []byte, alone bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return w.err
	}
	if len(w.buf) > 0 && len(w.buf)+overheadBytes+len(prefix)+len(body) > w.maximum {
		return ErrBusy
	}
	idle := len(w.buf) == 0 && !w.writing
	w.buf = appendFrame(w.buf, kind, id, prefix, body)
	w.count++
	if !idle {
		return nil
	}
	if alone && w.direct != nil && len(w.buf) <= directBytesMax {
		w.writeDirectly()
	}
	if len(w.buf) > 0 {
		w.work.Signal()
	}
	return nil
}

// writeDirectly writes as much of the queue as the socket accepts without waiting. It leaves the rest
// to run, which then also meets any error. It requires w.mu and releases it during the write.
func (w *writer) writeDirectly() {
	b, _ := w.takeLocked()
	w.mu.Unlock()
	n, _ := w.direct.TryWrite(b)
	w.mu.Lock()
	if n < len(b) {
		w.buf, b = append(b[n:], w.buf...), nil
	}
	w.recycleLocked(b)
}

// run writes until a write fails or fail is called, and returns the error.
func (w *writer) run() error {
	var batcher yield.Batcher
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.err == nil {
		if len(w.buf) == 0 || w.writing {
			w.work.Wait()
			continue
		}
		w.mu.Unlock()
		batcher.Yield(1) // Goroutines that are about to send join this write.
		w.mu.Lock()
		b, count := w.takeLocked()
		w.mu.Unlock()
		batcher.Record(count)
		err := writeAll(w.conn, b, w.timeout)
		w.mu.Lock()
		w.err = cmp.Or(w.err, err)
		if len(b) > pieceBytes {
			w.largeAt = time.Now()
		}
		w.recycleLocked(b)
	}
	return w.err
}

// takeLocked begins a write. It returns the queued bytes and the number of frames in them.
func (w *writer) takeLocked() (b []byte, frames int) {
	b, frames = w.buf, w.count
	w.buf, w.spare, w.count, w.writing = w.spare[:0], nil, 0, true
	return b, frames
}

// recycleLocked ends a write and keeps its buffer.
func (w *writer) recycleLocked(b []byte) {
	w.writing = false
	if cap(b) <= spareBytesMax {
		w.spare = b
	}
}

// busySince reports whether a write is in progress, or a large one has ended after t.
func (w *writer) busySince(t time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writing || w.largeAt.After(t)
}

// fail stops the writer. Only the first error is kept.
func (w *writer) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = cmp.Or(w.err, err)
	w.work.Signal()
}

// runWith runs the writer beside the connection's reader until either fails. It closes raw and returns
// the error that ended the connection.
func (w *writer) runWith(raw net.Conn, read func() error) error {
	written := make(chan error, 1)
	go func() {
		err := w.run()
		_ = raw.Close() // stops the reader, which then sees only net.ErrClosed
		written <- err
	}()
	readErr := read()
	w.fail(ErrConnectionLost)
	_ = raw.Close()
	writeErr := <-written
	if errors.Is(readErr, net.ErrClosed) && !errors.Is(writeErr, ErrConnectionLost) {
		return writeErr
	}
	return readErr
}

const pieceBytes = 256 << 10

// writeAll writes b. The timeout applies to each piece, so that a slow peer is not mistaken for a
// dead one.
func writeAll(conn net.Conn, b []byte, timeout time.Duration) error {
	for len(b) > 0 {
		if err := conn.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
			return err
		}
		n, err := conn.Write(b[:min(len(b), pieceBytes)])
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}
