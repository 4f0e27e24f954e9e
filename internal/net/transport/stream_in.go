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
	body   *streamBody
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
	in.body = newStreamBody(in.ctx)

	var reading sync.WaitGroup
	defer reading.Wait()
	defer func() { _ = in.s.raw.Close() }() // stops the reader
	reading.Go(in.read)
	done := make(chan answer, 1)
	reading.Go(func() {
		response, err := (*in.n.handler.Load()).HandleStream(in.ctx, request, in.body)
		done <- answer{response, err}
	})
	a := in.await(done)
	close(in.body.gone)
	status, body := toResponse(a.body, a.err, in.n.cfg.Limits.FrameBytesMax)
	if err := in.write(kindResponse, []byte{status}, body); err != nil {
		return err
	}
	in.linger()
	reading.Wait()
	return in.protocolError()
}

const lingerTimeout = 5 * time.Second

// linger gives the sender time to read the response and close first. Closing a socket with unread
// data resets it, which can discard the response.
func (in *inStream) linger() { _ = in.s.raw.SetReadDeadline(time.Now().Add(lingerTimeout)) }

// protocolError returns the stream's error if the sender violated the protocol. An early end is
// left to the handler.
func (in *inStream) protocolError() error {
	if errors.Is(in.body.end, errMalformed) {
		return in.body.end
	}
	return nil
}

// reject responds without running the handler.
func (in *inStream) reject(status byte) error {
	if err := in.write(kindResponse, []byte{status}, nil); err != nil {
		return err
	}
	in.linger()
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
