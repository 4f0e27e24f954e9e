package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// inStream is an incoming stream. One goroutine reads the connection and one runs the handler. The
// serving goroutine writes keep-alive frames and then the response.
type inStream struct {
	n *Network
	s secured
	r frameReader
	// ctx is the handler's context. It ends with the connection, and its cause gives the reason.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// body feeds the handler. It ends with io.EOF only after the whole stream has arrived.
	body    *io.PipeWriter
	feeding sync.WaitGroup // the write to body, during which the next frame is read
	end     error          // io.EOF, or why the stream ended early
}

// serveStream serves a stream connection until it ends.
func (n *Network) serveStream(s secured) {
	in := &inStream{n: n, s: s}
	in.r = frameReader{src: bufio.NewReaderSize(s.conn, readBufferBytes), max: n.cfg.Limits.FrameBytesMax}
	if err := in.serve(); err != nil && n.ctx.Err() == nil {
		n.log.Warn().Err(err).Str("node", s.ident.node).Str("peer", s.ident.addr).Msg("incoming peer stream failed")
	}
}

func (in *inStream) serve() error {
	request, remaining, err := in.readRequest()
	if err != nil {
		return err
	}
	defer in.n.streamsIn.Add(-1)
	if in.n.streamsIn.Add(1) > int64(in.n.cfg.Limits.StreamsMax) {
		return in.reject(statusBusy)
	}
	ctx, stop := contextFor(in.n.ctx, remaining)
	defer stop()
	in.ctx, in.cancel = context.WithCancelCause(ctx)
	defer in.cancel(nil)
	var handlerBody *io.PipeReader
	handlerBody, in.body = io.Pipe()
	context.AfterFunc(in.ctx, func() { _ = in.body.CloseWithError(context.Cause(in.ctx)) })

	var reading sync.WaitGroup
	defer reading.Wait()
	defer func() { _ = in.s.raw.Close() }() // stops the reader
	reading.Go(in.read)
	done := make(chan answer, 1)
	reading.Go(func() {
		response, err := (*in.n.handler.Load()).HandleStream(in.ctx, request, handlerBody)
		done <- answer{response, err}
	})
	a := in.await(done)
	_ = handlerBody.Close()
	status, body := toResponse(a.body, a.err, in.n.cfg.Limits.FrameBytesMax)
	if err := in.respond(status, body); err != nil {
		return err
	}
	reading.Wait()
	if errors.Is(in.end, errMalformed) { // An early end is left to the handler.
		return in.end
	}
	return nil
}

const lingerTimeout = 5 * time.Second

// respond sends the response, and gives the sender time to read it and close first. Closing a socket
// with unread data resets it, which can discard the response.
func (in *inStream) respond(status byte, body []byte) error {
	err := in.write(kindResponse, []byte{status}, body)
	_ = in.s.raw.SetReadDeadline(time.Now().Add(lingerTimeout))
	return err
}

// reject responds without running the handler.
func (in *inStream) reject(status byte) error {
	if err := in.respond(status, nil); err != nil {
		return err
	}
	_, _ = io.Copy(io.Discard, in.s.conn) // until the sender closes or the linger timeout expires
	return nil
}

func (in *inStream) readRequest() (request []byte, remainingMillis uint32, err error) {
	if err := in.s.raw.SetReadDeadline(time.Now().Add(in.n.cfg.Limits.StreamStallTimeout)); err != nil {
		return nil, 0, err
	}
	f, err := in.r.next(nil)
	if err != nil {
		return nil, 0, err
	}
	if f.kind != kindRequest || len(f.payload) < deadlineBytes {
		return nil, 0, fmt.Errorf("%w: kind %d instead of a stream request", errMalformed, f.kind)
	}
	return f.payload[deadlineBytes:], binary.LittleEndian.Uint32(f.payload), in.s.raw.SetReadDeadline(time.Time{})
}

// await waits for the handler and sends keep-alive frames meanwhile. A failed write cancels the
// handler's context.
func (in *inStream) await(done <-chan answer) answer {
	t := time.NewTicker(aliveInterval)
	defer t.Stop()
	for {
		select {
		case a := <-done:
			return a
		case <-t.C:
			if in.ctx.Err() != nil {
				continue // The handler is about to return.
			}
			if err := in.write(kindAlive, nil, nil); err != nil {
				in.cancel(fmt.Errorf("%w: %w", ErrStreamCut, err))
			}
		}
	}
}

func (in *inStream) write(kind byte, prefix, body []byte) error {
	return writeAll(in.s.conn, appendFrame(nil, kind, streamID, prefix, body), in.n.cfg.Limits.WriteTimeout)
}

// read reads the body and then waits for the sender to disconnect, which cancels the handler's
// context. It discards data that the handler does not read, so that the sender can see an early
// response.
func (in *inStream) read() {
	defer in.feeding.Wait()
	in.end = in.readBody()
	if in.end != io.EOF {
		in.cancel(in.end)
		return
	}
	in.feeding.Wait()
	_ = in.body.Close()
	_, err := in.r.next(nil)
	in.cancel(fmt.Errorf("%w: the sender disconnected: %w", ErrStreamCut, err))
}

// readBody returns io.EOF at the end of the body, and ErrStreamCut otherwise.
func (in *inStream) readBody() error {
	var free, fed []byte
	for total := uint64(0); ; {
		f, err := in.r.next(free)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrStreamCut, noEOF(err))
		}
		switch {
		case f.kind == kindData:
			total += uint64(len(f.payload))
			in.n.streamedIn.Add(int64(len(f.payload)))
			in.feeding.Wait()
			free, fed = fed, f.payload
			// The write fails once the handler has returned or its context has ended.
			in.feeding.Go(func() { _, _ = in.body.Write(f.payload) })
		case f.kind == kindEnd && len(f.payload) == 8 && binary.LittleEndian.Uint64(f.payload) == total:
			return io.EOF
		case f.kind == kindAbort:
			return fmt.Errorf("%w: the sender aborted it: %s", ErrStreamCut, f.payload)
		default:
			return fmt.Errorf("%w: %w: kind %d, %d bytes, in a stream of %d", ErrStreamCut, errMalformed, f.kind, len(f.payload), total)
		}
	}
}
