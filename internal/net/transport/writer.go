package transport

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/yield"
)

// writer gathers frames and writes all that came up while the last write ran with one call. There is no delay: a frame that comes
// alone is written alone.
type writer struct {
	conn    net.Conn
	timeout time.Duration // without progress of a write
	maximum int           // bytes that may wait
	writes  *atomic.Uint64

	mu    sync.Mutex
	work  sync.Cond // there are bytes, or an error
	buf   []byte    // that wait
	count int       // frames in it
	spare []byte    // for the next buf
	err   error     // why nothing is written any more
}

const spareBytesMax = 1 << 20 // a larger buffer is not kept

func newWriter(conn net.Conn, l Limits, writes *atomic.Uint64) *writer {
	w := &writer{conn: conn, timeout: l.WriteTimeout, maximum: l.WriteBufferBytesMax, writes: writes}
	w.work.L = &w.mu
	return w
}

// send queues a frame and keeps neither prefix nor body. ErrBusy: too much waits already. Other errors: the connection has ended. In
// both cases nothing of the frame goes out.
func (w *writer) send(kind byte, id uint64, prefix, body []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return w.err
	}
	if len(w.buf) > 0 && len(w.buf)+overheadBytes+len(prefix)+len(body) > w.maximum {
		return ErrBusy
	}
	if len(w.buf) == 0 {
		w.work.Signal()
	}
	w.buf = appendFrame(w.buf, kind, id, prefix, body)
	w.count++
	return nil
}

// run writes until an error, its own or that of fail, and returns it.
func (w *writer) run() error {
	var batcher yield.Company
	for {
		w.await()
		batcher.Leave(1) // whoever is about to send does it now: this is what makes one write of many frames
		b, count, err := w.take()
		if err != nil {
			return err
		}
		batcher.Gathered(count)
		w.writes.Add(1)
		if err := writeAll(w.conn, b, w.timeout); err != nil {
			w.fail(err)
		}
		w.recycle(b)
	}
}

// await waits until there is something to do.
func (w *writer) await() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.buf) == 0 && w.err == nil {
		w.work.Wait()
	}
}

// take gives what waits, and of how many frames it is.
func (w *writer) take() (b []byte, frames int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return nil, 0, w.err
	}
	b, frames = w.buf, w.count
	w.buf, w.spare, w.count = w.spare[:0], nil, 0
	return b, frames, nil
}

func (w *writer) recycle(b []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if cap(b) <= spareBytesMax {
		w.spare = b
	}
}

// fail ends the writer. The first error counts.
func (w *writer) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = err
	}
	w.work.Signal()
}

// closeCause is why a connection ended, by what its reader and its writer say: a writer that fails closes it, and the reader sees only that.
func closeCause(read, written error) error {
	if errors.Is(read, net.ErrClosed) && !errors.Is(written, ErrConnectionLost) {
		return written
	}
	return read
}

const pieceBytes = 256 << 10

// writeAll writes b. The other side has to take each piece of it within timeout, so that a slow one is not taken for a dead one.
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
