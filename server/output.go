package server

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/redis/resp"
)

// output orders the writes to one connection: replies from the connection's goroutine, and pushed
// data from any goroutine.
//
// One goroutine writes at a time (writing) and holds no mutex while it does. While a batch collects
// its replies (held), pushed data waits and is then written after them.
type output struct {
	conn        *conn
	mu          sync.Mutex
	free        sync.Cond   // uses mu; signalled when a write ends
	pushed      resp.Writer // pushed data that has not been written
	held        bool
	writing     bool
	closed      bool
	pushers     sync.WaitGroup // at most one pushLoop runs
	writeBy     time.Time      // the current write deadline, owned by the writing goroutine
	pushedBytes atomic.Int64   // the size of pushed and of the data that pushLoop is writing
}

// writeChunkBytes is how much a client must accept within Config.WriteTimeout.
const writeChunkBytes = 1 << 20

// hold makes pushed data wait for the next send.
func (o *output) hold() {
	o.mu.Lock()
	o.held = true
	o.mu.Unlock()
}

// send writes the replies in o.conn.w and then the queued pushed data. If release is set, data that is
// pushed later is written immediately. Only the connection's goroutine may call send.
func (o *output) send(release bool) error {
	o.mu.Lock()
	o.held = true // This makes a running pushLoop stop.
	for o.writing {
		o.free.Wait()
	}
	if o.closed {
		o.mu.Unlock()
		return errDone
	}
	o.held = !release
	if o.pushed.Len() > 0 {
		o.movePushed()
	}
	if o.conn.w.Len() == 0 {
		o.mu.Unlock()
		return nil
	}
	o.writing = true
	o.mu.Unlock()
	err := o.writeReplies()
	o.endWrite()
	return err
}

func (o *output) writeReplies() error {
	if limit := o.conn.srv.OutputBufferBytes(); limit > 0 && int64(o.conn.w.Len()) > limit {
		o.dropSlow("closed a client: its replies exceed the output buffer limit")
		return ErrSlowClient
	}
	if !o.chargeReplies() {
		o.dropSlow("closed a client: the unsent replies of all clients exceed their share of memory-bytes-max")
		return ErrSlowClient
	}
	err := o.write(o.conn.w.Bytes())
	o.conn.w.Reset()
	return err
}

// endWrite gives up the right to write, or passes it to a pushLoop if data was pushed meanwhile.
func (o *output) endWrite() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.writing = false
	o.startPusher()
	o.free.Signal()
}

// push implements ConnInfo.Push.
func (o *output) push(fn func(w *resp.Writer)) {
	if o.appendPush(fn) {
		o.dropSlow("closed a slow client: its unread pushed messages exceed the push buffer limit")
	}
}

func (o *output) appendPush(fn func(w *resp.Writer)) (overflow bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return false
	}
	o.pushed.SetProto(o.conn.w.Proto())
	before := o.pushed.Len()
	fn(&o.pushed)
	fits := o.chargePushed(o.pushed.Len() - before)
	if limit := o.conn.srv.PushBufferBytes(); !fits || limit > 0 && int64(o.pushed.Len()) > limit {
		return true
	}
	o.startPusher()
	return false
}

// collect implements ConnInfo.Collect. A running pushLoop writes the data that it has taken before
// any reply of this batch is written.
func (o *output) collect() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.movePushed()
}

// movePushed appends the pushed data to the replies. o.mu must be held.
func (o *output) movePushed() {
	o.conn.w.Raw(o.pushed.Bytes())
	o.chargePushed(-o.pushed.Len())
	o.pushed.Reset()
	if o.pushed.Cap() > spareBytesFree {
		o.pushed.Release()
	}
}

// startPusher starts a pushLoop if there is pushed data that may be written now. o.mu must be held.
func (o *output) startPusher() {
	if o.held || o.writing || o.closed || o.pushed.Len() == 0 {
		return
	}
	o.writing = true
	o.pushers.Go(o.pushLoop)
}

// pushLoop writes pushed data until none is left or a batch starts.
func (o *output) pushLoop() {
	var data []byte
	for {
		data = o.takePushed(data[:0])
		err := o.write(data)
		o.chargePushed(-len(data))
		if len(data) == 0 || err != nil {
			o.endWrite()
			return
		}
	}
}

func (o *output) takePushed(data []byte) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.held || o.closed {
		return data
	}
	data = append(data, o.pushed.Bytes()...)
	o.pushed.Reset()
	if o.pushed.Cap() > outputBytesMin {
		o.pushed.Release()
	}
	return data
}

// write sends data in chunks, each within the write timeout. The caller must have the right to
// write.
func (o *output) write(data []byte) error {
	for len(data) > 0 {
		chunk := data[:min(len(data), writeChunkBytes)]
		o.armWrite()
		n, err := o.conn.sink.Write(chunk)
		countBytes(&o.conn.srv.count.bytesOut, &o.conn.bytes.out, n)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			o.dropSlow("closed a slow client: it did not read its replies within the write timeout")
			return ErrSlowClient
		}
		if err != nil {
			o.conn.end(ErrDisconnected)
			return ErrDisconnected
		}
		data = data[n:]
	}
	return nil
}

// armWrite extends the write deadline if less than the timeout remains. It adds half a timeout of
// slack, so that most writes do not reset a timer.
func (o *output) armWrite() {
	timeout := o.conn.srv.cfg.WriteTimeout
	if timeout <= 0 {
		return
	}
	if now := time.Now(); o.writeBy.Before(now.Add(timeout)) {
		o.writeBy = now.Add(timeout + timeout/2)
		o.conn.nc.SetWriteDeadline(o.writeBy) // The write reports any error.
	}
}

func (o *output) dropSlow(why string) {
	if o.conn.end(ErrSlowClient) {
		o.conn.srv.count.slowClients.Add(1)
		o.conn.srv.warn(o.conn, why)
	}
}

// close makes later pushes do nothing. A write in flight continues.
func (o *output) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	o.pushed.Release()
	o.free.Broadcast()
}

// chargeReplies charges the replies that are about to be written, and reports whether the
// connection may keep them. Reads have reserved their replies, but the size of a write's reply, such
// as that of GETSET, is known only after the write.
func (o *output) chargeReplies() bool {
	c := o.conn
	if n := c.w.Len(); n > c.account.Held(memory.Reply) && !c.account.Try(memory.Reply, n) {
		c.account.Set(memory.Reply, n)
	}
	return !c.account.Overcommitted()
}

// chargePushed adds n bytes, which may be negative, to the pushed data that has not been written.
// It reports whether the connection may keep its data: when all connections together exceed
// Config.PushBytesMax, those with a backlog are closed.
func (o *output) chargePushed(n int) bool {
	if n == 0 {
		return true
	}
	own, all := o.pushedBytes.Add(int64(n)), o.conn.srv.pushedBytes.Add(int64(n))
	limit := o.conn.srv.cfg.PushBytesMax
	return limit == 0 || all <= limit || own <= spareBytesFree
}
