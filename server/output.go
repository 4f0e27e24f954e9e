package server

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/redis/resp"
)

// output orders the writes to one connection: replies from the connection's goroutine, and pushed
// data from any goroutine.
//
// One goroutine writes at a time (writing) and holds no mutex while it does. While a batch collects
// its replies (held), pushed data waits and is then written after them.
type output struct {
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

// writeStepBytes is how much a client must accept within Config.WriteTimeout.
const writeStepBytes = 1 << 20

// hold makes pushed data wait for the next send.
func (c *conn) hold() {
	c.out.mu.Lock()
	c.out.held = true
	c.out.mu.Unlock()
}

// send writes the replies in c.w and then the queued pushed data. If release is set, data that is
// pushed later is written immediately. Only the connection's goroutine may call send.
func (c *conn) send(release bool) error {
	o := &c.out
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
		c.movePushed()
	}
	if c.w.Len() == 0 {
		o.mu.Unlock()
		return nil
	}
	o.writing = true
	o.mu.Unlock()
	err := c.writeReplies()
	c.endWrite()
	return err
}

func (c *conn) writeReplies() error {
	if limit := c.srv.OutputBufferBytes(); limit > 0 && int64(c.w.Len()) > limit {
		c.dropSlow("closed a client: its replies exceed the output buffer limit")
		return ErrSlowClient
	}
	if !c.chargeReplies() {
		c.dropSlow("closed a client: the unsent replies of all clients exceed their share of memory-bytes-max")
		return ErrSlowClient
	}
	err := c.write(c.w.Bytes())
	c.w.Reset()
	return err
}

// endWrite gives up the right to write, or passes it to a pushLoop if data was pushed meanwhile.
func (c *conn) endWrite() {
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	o.writing = false
	c.startPusher()
	o.free.Signal()
}

// push implements ConnInfo.Push.
func (c *conn) push(fn func(w *resp.Writer)) {
	if c.appendPush(fn) {
		c.dropSlow("closed a slow client: its unread pushed messages exceed the push buffer limit")
	}
}

func (c *conn) appendPush(fn func(w *resp.Writer)) (overflow bool) {
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return false
	}
	o.pushed.SetProto(c.w.Proto())
	before := o.pushed.Len()
	fn(&o.pushed)
	fits := c.chargePushed(o.pushed.Len() - before)
	if limit := c.srv.PushBufferBytes(); !fits || limit > 0 && int64(o.pushed.Len()) > limit {
		return true
	}
	c.startPusher()
	return false
}

// collect implements ConnInfo.Collect. A running pushLoop writes the data that it has taken before
// any reply of this batch is written.
func (c *conn) collect() {
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	c.movePushed()
}

// movePushed appends the pushed data to the replies. c.out.mu must be held.
func (c *conn) movePushed() {
	o := &c.out
	c.w.Raw(o.pushed.Bytes())
	c.chargePushed(-o.pushed.Len())
	o.pushed.Reset()
	if o.pushed.Cap() > spareBytesFree {
		o.pushed.Release()
	}
}

// startPusher starts a pushLoop if there is pushed data that may be written now. o.mu must be held.
func (c *conn) startPusher() {
	o := &c.out
	if o.held || o.writing || o.closed || o.pushed.Len() == 0 {
		return
	}
	o.writing = true
	o.pushers.Add(1)
	go c.pushLoop()
}

// pushLoop writes pushed data until none is left or a batch starts.
func (c *conn) pushLoop() {
	defer c.out.pushers.Done()
	var data []byte
	for {
		data = c.takePushed(data[:0])
		err := c.write(data)
		c.chargePushed(-len(data))
		if len(data) == 0 || err != nil {
			c.endWrite()
			return
		}
	}
}

func (c *conn) takePushed(data []byte) []byte {
	o := &c.out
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

// write sends data in steps, each within the write timeout. The caller must have the right to
// write.
func (c *conn) write(data []byte) error {
	for len(data) > 0 {
		step := data[:min(len(data), writeStepBytes)]
		c.armWrite()
		n, err := c.nc.Write(step)
		c.srv.count.bytesOut.Add(int64(n))
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.dropSlow("closed a slow client: it did not read its replies within the write timeout")
			return ErrSlowClient
		}
		if err != nil {
			c.end(ErrDisconnected)
			return ErrDisconnected
		}
		data = data[n:]
	}
	return nil
}

// armWrite extends the write deadline if less than the timeout remains. It adds half a timeout of
// slack, so that most writes do not reset a timer.
func (c *conn) armWrite() {
	timeout := c.srv.cfg.WriteTimeout
	if timeout <= 0 {
		return
	}
	if now := time.Now(); c.out.writeBy.Before(now.Add(timeout)) {
		c.out.writeBy = now.Add(timeout + timeout/2)
		c.nc.SetWriteDeadline(c.out.writeBy) // The write reports any error.
	}
}

func (c *conn) dropSlow(why string) {
	if c.end(ErrSlowClient) {
		c.srv.count.slowClients.Add(1)
		c.srv.warn(c, why)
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
