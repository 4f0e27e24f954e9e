package server

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/base/socket"
	"kahuna/internal/redis/resp"
)

// conn is one client connection. Only its goroutine may use its fields, except for out, ctx, the
// atomics and the fields that never change.
type conn struct {
	srv     *Server
	id      int64
	nc      net.Conn
	raw     net.Conn        // the connection under TLS, or nc itself; closing it never blocks
	socket  syscall.RawConn // the socket of raw, or nil if it has none
	port    PortKind
	session Session
	ctx     context.Context
	cancel  context.CancelCauseFunc

	source  source
	sink    net.Conn // writes to nc
	scanner scanner
	batch   batch
	w       resp.Writer // unsent replies
	out     output
	limits  Limits
	account *memory.Account // nil without Config.Memory
	spare   int             // bytes taken from srv.spare

	reserved  *Reserved // nil for an ordinary connection
	displaced bool      // set by Server.displaceSentinel; guarded by Server.mu
	bytes     byteCounters
	outageMax time.Duration // the outage that detectLoss tolerates, or 0

	suspension  atomic.Pointer[suspension] // set while a command blocks
	readErr     error                      // ended reading; earlier commands are still served
	needsLinger bool                       // the client needs time to read the last reply
	ended       atomic.Bool
	woken       atomic.Bool // ConnInfo.Wake was called

	opened, active, lastBig time.Time
	replied                 time.Time // when the last batch has ended; kept only for Limits.Drain
	frameSince              time.Time // when the partial command began to arrive; zero if none
	frameBytes              int
	armed                   time.Time // the current read deadline
	lastReadAt              time.Time // when a closing connection stops reading; zero before Limits.Closing
	lastReadBytes           int
	filled                  bool // the last read filled the buffer
}

func newConn(s *Server, id int64, nc net.Conn, port PortKind) *conn {
	now := time.Now()
	c := &conn{srv: s, id: id, nc: nc, raw: innermost(nc), port: port, opened: now, active: now, lastBig: now}
	c.ctx, c.cancel = context.WithCancelCause(s.base)
	c.out.conn, c.out.free.L = c, &c.out.mu
	c.scanner.budget = &s.input
	c.account = s.cfg.Memory.NewAccount()
	if c.account != nil {
		c.scanner.admit = c.admit
	}
	if sc, ok := c.raw.(syscall.Conn); ok {
		c.socket, _ = sc.SyscallConn() // It is nil after an error.
	}
	c.source.nc = nc
	if c.raw == nc {
		c.source.raw, c.source.try = c.socket, c.source.attempt
	}
	c.sink = socket.Wrap(nc)
	return c
}

// work runs serve, which serves the connection, and then ends the connection, unless serve parked it. A parked connection belongs
// to the goroutine that resumes it.
func (c *conn) work(serve func() error) {
	owned := true
	defer func() {
		if owned {
			c.finish()
			c.srv.forget(c)
		}
	}()
	defer c.recovered("connection")
	err := serve()
	if err == errParked {
		owned = false
		return
	}
	c.sendCloseReason(err)
}

// begin opens the session and serves it.
func (c *conn) begin() error {
	info, err := c.handshake()
	if err != nil {
		return err
	}
	if text := c.refusal(info.Remote); text != "" {
		c.w.Error(text)
		if err := c.out.send(true); err != nil {
			return err
		}
		return errDone
	}
	if c.reserved != nil {
		c.reserved.since = time.Now()
	}
	c.session = c.srv.handler.Open(info)
	return c.loop()
}

// refusalLogged is how many bytes of a refusal are logged. The first sentence of a refusal gives
// the reason, and the rest is help for the client.
const refusalLogged = 256

// refusal returns the reason why the client is not served, or "".
func (c *conn) refusal(remote string) string {
	if c.srv.cfg.Refuse == nil {
		return ""
	}
	text := c.srv.cfg.Refuse(remote)
	if text != "" {
		c.srv.count.rejected.Add(1)
		logged := text
		if len(text) > refusalLogged {
			logged = text[:refusalLogged] + "..."
		}
		c.srv.warn(c, "client refused: "+logged)
	}
	return text
}

// loop serves batches until the connection ends, and returns the cause.
func (c *conn) loop() error {
	for {
		c.limits = c.session.Limits().withDefaults(c.srv.cfg.MaxRequestBytes)
		cmds := c.nextBatch()
		var err error
		switch {
		case len(cmds) > 0:
			err = c.runBatch(cmds)
		case c.scanner.err != nil:
			err = c.scanner.err
		default:
			err = c.read()
		}
		if err != nil {
			return err
		}
	}
}

// nextBatch takes the complete commands from the input.
func (c *conn) nextBatch() []Command {
	c.scanner.scan(&c.limits)
	cmds := c.batch.take(&c.scanner)
	c.scanner.release()
	c.noteFrame(len(cmds) > 0)
	return cmds
}

// runBatch passes a batch to the session and sends its replies.
func (c *conn) runBatch(cmds []Command) error {
	c.srv.count.addBatch(cmds)
	c.out.hold()
	keep := c.session.Serve(c.ctx, cmds, &c.w)
	return c.finishBatch(keep, len(cmds))
}

// finishBatch sends the replies of a batch once none of its commands is blocked.
func (c *conn) finishBatch(keep bool, commands int) error {
	for p := c.suspension.Load(); p != nil; p = c.suspension.Load() {
		if !c.park(p) {
			return errParked
		}
		keep = c.resume()
	}
	if commands > commandsIdleMax || c.w.Len() > outputBytesMin {
		c.lastBig = c.active // The batch needed more memory than an idle connection should hold.
	}
	if keep && c.limits.Unauthenticated && c.scanner.pos < c.scanner.end && c.w.Len() < outputBytesMin {
		// An unauthenticated client is served one command at a time, but commands that arrived
		// together are still answered with one write.
		c.releaseBatch()
		return nil
	}
	if err := c.out.send(true); err != nil {
		return err
	}
	c.releaseBatch()
	if c.limits.Drain {
		c.replied = time.Now()
	}
	switch {
	case !keep:
		return errDone
	case c.srv.draining():
		return c.drain(errDone)
	case c.ctx.Err() != nil: // The client disconnected during a blocked command, or was killed.
		return c.ctx.Err()
	}
	return nil
}

// read waits for more bytes.
func (c *conn) read() error {
	if c.w.Len() > 0 {
		if err := c.out.send(true); err != nil {
			return err
		}
	}
	if c.large() {
		c.trim(c.active)
	}
	if size := len(c.scanner.buf); c.filled && size < inputBytesBusy && c.srv.spare.used.Load() < c.srv.spare.max/2 {
		c.scanner.resize(2 * size) // If the budget refuses, the old size still works.
	}
	c.scanner.releaseIdle()
	if c.limits.Closing && c.lastReadAt.IsZero() {
		c.lastReadAt = time.Now().Add(lastReadTime)
	}
	for c.readErr == nil {
		c.arm()
		// Check after arm: Shutdown starts draining first and then sets a deadline in the past.
		if c.srv.draining() {
			return c.drain(ErrClosed)
		}
		if c.woken.Load() {
			c.woken.Store(false)
			return nil
		}
		if c.limits.Closing && !time.Now().Before(c.lastReadAt) {
			return errDone
		}
		if c.reserved.lost() {
			return errReserved
		}
		arrived, expired := c.readOnce()
		if arrived {
			return nil
		}
		if expired {
			if err := c.overdue(); err != nil {
				return err
			}
		}
	}
	return c.readErr
}

// readOnce makes one read, and reports whether bytes have arrived and whether the deadline has expired. It keeps any
// other error in readErr.
func (c *conn) readOnce() (arrived, expired bool) {
	n, full, err := c.scanner.fill(&c.source)
	expired = errors.Is(err, os.ErrDeadlineExceeded)
	if !expired {
		c.readErr = err
	}
	if n > 0 {
		c.arrived(n, full)
	}
	return n > 0, expired
}

// handshake completes the TLS handshake, if there is one, and returns the connection's description.
func (c *conn) handshake() (ConnInfo, error) {
	info := ConnInfo{
		ID: c.id, Remote: address(c.nc.RemoteAddr()), Local: address(c.nc.LocalAddr()), Port: c.port, Memory: c.account,
		Kill: func() { c.end(ErrKilled) }, Push: c.out.push, Collect: c.out.collect, Flush: func() error { return c.out.send(false) },
		Wake: c.wake, Suspend: c.suspend, Gone: c.gone, Reset: c.reset, Reserved: c.reserved, CountBytes: c.bytes.set, DetectLoss: c.detectLoss,
		Truncated: c.truncated, MoreInput: c.moreInput, OnInput: c.notifyOfInput, OutputLimit: c.srv.OutputBufferBytes,
		Inline: func() bool { return c.scanner.sawInline }, Bytes: c.bytes.read,
	}
	secure, ok := c.nc.(*tls.Conn)
	if !ok {
		return info, nil
	}
	ctx := c.ctx
	if timeout := c.srv.cfg.AuthTimeout; timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if err := shakeHands(ctx, secure, c.srv.cfg.Gate); err != nil {
		return info, err
	}
	state := secure.ConnectionState()
	info.TLS = &state
	return info, nil
}

func address(a net.Addr) string {
	if a == nil {
		return ""
	}
	return a.String()
}
