package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"
)

const (
	streamChunkBytes = 256 << 10
	streamID         = 1
	aliveInterval    = time.Second // between the receiver's keep-alive frames
)

// stream sends a request and body over a dedicated connection.
func (p *peer) stream(ctx context.Context, request []byte, body io.Reader) ([]byte, error) {
	l := p.n.cfg.Limits
	if len(request) > l.FrameBytesMax-overheadBytes-deadlineBytes {
		return nil, fmt.Errorf("%w: %d bytes", ErrTooLarge, len(request))
	}
	defer p.n.streamsOut.Add(-1)
	if p.n.streamsOut.Add(1) > int64(l.StreamsMax) {
		return nil, unreachable(p.addr, ErrBusy)
	}
	p.streams.Add(1)
	defer p.streams.Add(-1)
	if !p.n.tasks.Enter() {
		return nil, ErrClosed
	}
	defer p.n.tasks.Leave()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(p.n.ctx, func() { cancel(errClosing) })()
	s, err := p.open(ctx, purposeStream, l.StreamStallTimeout)
	if err != nil {
		return nil, err
	}
	defer p.n.drop(s.raw)
	defer context.AfterFunc(ctx, func() { _ = s.raw.Close() })()
	out := &outStream{p: p, s: s, done: make(chan answer, 1)}
	go func() { out.done <- out.await() }()
	return out.send(ctx, request, body)
}

// errClosing fails a stream in flight when the network closes. The peer may have handled it.
var errClosing = fmt.Errorf("%w: this node's network was closed", ErrConnectionLost)

// outStream is an outgoing stream.
type outStream struct {
	p     *peer
	s     secured
	done  chan answer // capacity 1
	frame []byte
}

// send sends the stream and waits for the response. It stops sending if the response arrives early.
// When it returns, await has ended.
func (o *outStream) send(ctx context.Context, request []byte, body io.Reader) ([]byte, error) {
	early, err := o.sendAll(ctx, request, body)
	if early != nil {
		return early.body, early.err
	}
	if err != nil {
		_ = o.s.raw.Close()
	}
	a := <-o.done
	switch {
	case a.err == nil || errors.As(a.err, new(RemoteError)):
		return a.body, a.err
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		return nil, err
	}
	return nil, a.err
}

func (o *outStream) sendAll(ctx context.Context, request []byte, body io.Reader) (early *answer, err error) {
	remaining, ok := remainingMillis(ctx)
	if !ok {
		return nil, context.DeadlineExceeded
	}
	var prefix [deadlineBytes]byte
	binary.LittleEndian.PutUint32(prefix[:], remaining)
	if err := o.write(kindRequest, prefix[:], request); err != nil {
		return nil, err
	}
	buf := make([]byte, min(streamChunkBytes, o.p.n.cfg.Limits.FrameBytesMax-overheadBytes))
	for total := uint64(0); ; {
		select {
		case a := <-o.done:
			return &a, nil
		default:
		}
		count, readErr := body.Read(buf)
		total += uint64(count)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if count > 0 {
			if err := o.write(kindData, nil, buf[:count]); err != nil {
				return nil, err
			}
		}
		switch {
		case readErr == io.EOF:
			return nil, o.write(kindEnd, nil, binary.LittleEndian.AppendUint64(nil, total))
		case readErr != nil:
			_, text := toResponse(nil, readErr, o.p.n.cfg.Limits.FrameBytesMax)
			_ = o.write(kindAbort, nil, text) // If this fails, the receiver sees the connection close.
			return nil, readErr
		}
	}
}

func (o *outStream) write(kind byte, prefix, body []byte) error {
	o.frame = appendFrame(o.frame[:0], kind, streamID, prefix, body)
	if err := writeAll(o.s.conn, o.frame, o.p.n.cfg.Limits.StreamStallTimeout); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrConnectionLost, o.p.addr, err)
	}
	return nil
}

// await reads the response. It fails if the receiver stops sending keep-alive frames.
func (o *outStream) await() answer {
	r := frameReader{src: bufio.NewReaderSize(o.s.conn, 4<<10), max: o.p.n.cfg.Limits.FrameBytesMax}
	for {
		f, err := o.nextFrame(&r)
		switch {
		case err != nil:
			return answer{err: fmt.Errorf("%w: %s: %w", ErrConnectionLost, o.p.addr, err)}
		case f.kind == kindAlive && len(f.payload) == 0:
		case f.kind == kindResponse && len(f.payload) >= statusBytes:
			return readResponse(f.payload)
		default:
			return answer{err: fmt.Errorf("%w: kind %d in a stream response", errMalformed, f.kind)}
		}
	}
}

func (o *outStream) nextFrame(r *frameReader) (frame, error) {
	if err := o.s.conn.SetReadDeadline(time.Now().Add(o.p.n.cfg.Limits.StreamStallTimeout)); err != nil {
		return frame{}, err
	}
	return r.next(nil)
}
