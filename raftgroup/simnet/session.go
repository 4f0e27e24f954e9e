package simnet

import (
	"context"
	"errors"
	"io"
	"time"

	"kahuna/internal/base/clock"
)

var (
	errHandled = errors.New("simnet: handled") // the handler returned before the end of the stream
	// the stream was interrupted, and its handler is still running
	errBroken = errors.New("simnet: stream interrupted")
)

const chunkBytes = 16 << 10

// session is the sender's state for one request. Its context ends with the caller's and when the
// sender goes down.
type session struct {
	node   *Node
	ctx    context.Context
	cancel context.CancelFunc
	unlink func() bool
	caller context.Context
	// resetBy, if set, is the peer that resets the session after a loss, once both routes work.
	resetBy string
}

func (s *Node) open(ctx context.Context) (*session, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	s.net.mu.Lock()
	life, current := s.life, s.net.nodes[s.addr] == s
	s.net.mu.Unlock()
	if life.Err() != nil || !current {
		return nil, ErrDown
	}
	sess := &session{node: s, caller: ctx}
	sess.ctx, sess.cancel = context.WithCancel(ctx)
	sess.unlink = context.AfterFunc(life, sess.cancel)
	return sess, nil
}

func (s *session) close() {
	s.unlink()
	s.cancel()
}

// ended returns why the session ended.
func (s *session) ended() error {
	if err := s.caller.Err(); err != nil {
		return err
	}
	return ErrReset
}

// carry waits for a message's delay. For a lost message it waits until the session ends or is reset.
func (s *session) carry(lost bool, delay time.Duration) error {
	for lost && s.resetBy != "" && clock.Pause(s.ctx, resetDelay) {
		if net, self := s.node.net, s.node.addr; !net.isCut(self, s.resetBy) && !net.isCut(s.resetBy, self) {
			return ErrReset
		}
	}
	if lost {
		<-s.ctx.Done()
		return s.ended()
	}
	if !clock.Pause(s.ctx, delay) {
		return s.ended()
	}
	return nil
}

// await waits for the response from addr and delivers it. A stream whose response is lost fails at
// once, like a closed connection.
func (s *session) await(addr string, answer <-chan result, stream bool) ([]byte, error) {
	select {
	case r := <-answer:
		lost, delay := s.node.net.drawAnswer(addr, s.node.addr, len(r.response))
		if lost && stream {
			return nil, ErrReset
		}
		if err := s.carry(lost, delay); err != nil {
			return nil, err
		}
		return r.response, r.err
	case <-s.ctx.Done():
		return nil, s.ended()
	}
}

// pump copies body to the receiver and closes its stream. It returns an error of the body or of the
// network.
func (s *Node) pump(sess *session, addr string, w *io.PipeWriter, body io.Reader, f requestFaults) error {
	buf := make([]byte, chunkBytes)
	for sent := int64(0); ; {
		n, err := body.Read(buf)
		if s.net.isCut(s.addr, addr) {
			return sess.carry(true, 0)
		}
		if f.cutAt >= 0 && sent+int64(n) > f.cutAt {
			return s.breakOff(w, buf[:f.cutAt-sent], f.asEnd)
		}
		if took := s.net.chunkTime(n); took > 0 && !clock.Pause(sess.ctx, took) {
			return sess.ended()
		}
		sent += int64(n)
		_, werr := w.Write(buf[:n])
		if werr == errHandled {
			return nil
		}
		if werr != nil {
			return sess.ended()
		}
		if err == io.EOF {
			return w.Close()
		}
		if err != nil {
			return err
		}
	}
}

// breakOff delivers the last bytes and interrupts the stream.
func (s *Node) breakOff(w *io.PipeWriter, last []byte, asEnd bool) error {
	s.net.note(func(c *Counters) { c.StreamsCut++ })
	_, _ = w.Write(last)
	if asEnd {
		_ = w.Close()
	} else {
		_ = w.CloseWithError(io.ErrUnexpectedEOF)
	}
	return errBroken
}
