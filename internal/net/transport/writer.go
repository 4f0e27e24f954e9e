package transport

import (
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
	for {
		w.await()
		batcher.Yield(1) // Goroutines that are about to send join this write.
		b, count, err := w.take()
		if err != nil {
			return err
		}
		batcher.Record(count)
		if err := writeAll(w.conn, b, w.timeout); err != nil {
			w.fail(err)
		}
		w.recycle(b)
	}
}

// await waits for queued bytes or an error.
func (w *writer) await() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for (len(w.buf) == 0 || w.writing) && w.err == nil {
		w.work.Wait()
	}
}

// take returns the queued bytes and the number of frames in them.
func (w *writer) take() (b []byte, frames int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return nil, 0, w.err
	}
	b, frames = w.takeLocked()
	return b, frames, nil
}

func (w *writer) takeLocked() (b []byte, frames int) {
	b, frames = w.buf, w.count
	w.buf, w.spare, w.count, w.writing = w.spare[:0], nil, 0, true
	return b, frames
}

func (w *writer) recycle(b []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.recycleLocked(b)
}

// recycleLocked ends a write and keeps its buffer.
func (w *writer) recycleLocked(b []byte) {
	w.writing = false
	if cap(b) <= spareBytesMax {
		w.spare = b
	}
}

// fail stops the writer. Only the first error is kept.
func (w *writer) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = err
	}
	w.work.Signal()
}

// closeCause picks the error that ended a connection. A failed writer closes the connection, and
// the reader then sees only net.ErrClosed.
func closeCause(read, written error) error {
	if errors.Is(read, net.ErrClosed) && !errors.Is(written, ErrConnectionLost) {
		return written
	}
	return read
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
