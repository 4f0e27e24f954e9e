package commands

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// popping is a BLPOP or BRPOP. It tries, and when it finds nothing it waits until one of its keys changes, and tries again. So among several
// that wait, whoever is first gets the element.
type popping struct {
	keys  [][]byte
	left  bool
	wait  time.Duration // 0: for ever
	until time.Time     // the end of wait, once it waits

	key, element []byte // what was taken; key is nil as long as nothing was
}

func parseBlockingPop(left bool) func(p *parser) request {
	return func(p *parser) request {
		last := len(p.args) - 1
		seconds, ok := parseFloat(p.args[last])
		p.args = p.args[:last]
		keys := p.names()
		most := time.Duration(p.h.limits.LockWaitMilli) * time.Millisecond
		switch {
		case len(keys) > p.h.limits.Watches:
			p.fail(fmt.Sprintf("ERR too many keys to wait for (limit %d)", p.h.limits.Watches))
		case !ok:
			p.fail(errTimeoutFloat)
		case seconds < 0:
			p.fail(errTimeoutMinus)
		case seconds > most.Seconds():
			p.fail("ERR timeout is out of range")
		}
		b := &popping{keys: keys, left: left, wait: time.Duration(math.Ceil(seconds*1000)) * time.Millisecond}
		return request{pop: b, run: func(ctx context.Context, c *call) error {
			err := b.try(ctx, c)
			if err == nil {
				b.reply(c.w)
			}
			return err
		}}
	}
}

// try takes an element out of the first list that has one.
func (b *popping) try(ctx context.Context, c *call) error {
	return c.transact(ctx, func(tx *call) error {
		b.key = nil
		for _, key := range b.keys {
			taken, err := tx.take(ctx, key, b.left, 1)
			if err != nil || len(taken) > 0 {
				if err == nil {
					b.key, b.element = key, taken[0]
				}
				return err
			}
		}
		return nil
	})
}

func (b *popping) reply(w *resp.Writer) {
	if b.key == nil {
		w.NullArray()
		return
	}
	writeItems(w, [][]byte{b.key, b.element})
}

// popOrWait runs a BLPOP or BRPOP that may wait.
func (s *Session) popOrWait(x *execution, r request) {
	s.flush(x)
	b, mark := r.pop, x.w.Len()
	since, err := s.h.backend.Timestamps(x.ctx, 1) // before it looks: what it does not see comes later
	if err == nil {
		err = b.try(x.ctx, &call{s: s, w: x.w, d: s.h.backend})
	}
	if b.until.IsZero() && b.wait > 0 {
		b.until = s.h.now().Add(b.wait)
	}
	if left := s.leftOf(b); err == nil && b.key == nil && left > 0 {
		s.awaitElement(x, r, since, left)
		return
	}
	if err != nil {
		x.w.Error(errorText(err))
	} else {
		b.reply(x.w)
	}
	r.failed = isError(x.w, mark)
	s.took(x, x.args, r)
	s.send(x)
}

// leftOf is for how long a BLPOP may still wait. One that waits for ever does so in turns.
func (s *Session) leftOf(b *popping) time.Duration {
	if b.wait == 0 {
		return time.Duration(s.h.limits.LockWaitMilli) * time.Millisecond
	}
	return b.until.Sub(s.h.now())
}

func (s *Session) awaitElement(x *execution, r request, since op.Timestamp, left time.Duration) {
	s.block(x, left, func(ctx context.Context, then func(op.Outcome)) { s.h.awaitAny(ctx, r.pop.keys, since, then) }, func(x *execution, out op.Outcome) {
		denied := s.admit(r.row, x.args) // its rights may have been taken away while it waited
		switch {
		case out.Err != nil:
			x.w.Error(errorText(out.Err))
		case denied != "":
			x.w.Error(denied)
		case out.TS == 0: // as if its time were over
			r.pop.reply(x.w)
		default:
			x.began = s.h.now() // the time that it waited is not the command's
			s.popOrWait(x, r)
		}
	})
}

// awaitAny tells then once that one of some keys has changed since a time, or that the time of ctx is over.
func (h *Handler) awaitAny(ctx context.Context, keys [][]byte, since op.Timestamp, then func(op.Outcome)) {
	ctx, cancel := context.WithCancel(ctx)
	var told atomic.Bool
	first := func(out op.Outcome) {
		if told.CompareAndSwap(false, true) {
			cancel()
			then(out)
		}
	}
	for _, key := range keys {
		slot := op.Slot(key) // alone: of the others, some may have no leader
		h.feed.AwaitChanges(ctx, &op.Changes{Space: op.SpaceKey, Prefix: key, Since: since, Limit: 1, MaxBytes: 1,
			From: op.Position{Slot: slot}, To: op.Position{Slot: (slot + 1) % op.Slots}}, first)
	}
}
