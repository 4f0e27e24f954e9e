package command

import (
	"context"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Memory charges a session's results and replies to its account. Only the connection's
// goroutine uses it.
type Memory struct {
	router.Meter
	// metered is parent with the meter. It is cached because most calls have the same context.
	parent, metered context.Context
}

// Context returns a context in which the router charges results to the session. See
// router.Meter.StopBytes for stopBytes.
func (m *Memory) Context(ctx context.Context, stopBytes int) context.Context {
	if ctx != m.parent {
		m.parent, m.metered = ctx, router.WithMeter(ctx, &m.Meter)
	}
	m.StopBytes = stopBytes
	return m.metered
}

// Held returns the bytes that are held for results and replies.
func (m *Memory) Held() int { return m.Account.Held(memory.Reply) }

// ReleaseTo releases what is held for results and replies above bytes.
func (m *Memory) ReleaseTo(bytes int) {
	if m.Held() > bytes {
		m.Account.Set(memory.Reply, bytes)
	}
}

// Reserve waits until the session holds at least bytes for a use.
func (m *Memory) Reserve(ctx context.Context, u memory.Use, bytes int) error {
	if bytes <= m.Account.Held(u) {
		return nil
	}
	if err := m.Account.Wait(ctx, u, bytes); err != nil {
		return router.MemoryError(err)
	}
	return nil
}

// GrowReply is called while a reply is built, with its size so far. It returns an error if the
// reply is too large or the node has no memory for it.
func (c *Client) GrowReply(ctx context.Context, bytes int) error {
	if limit := c.Limits.ReplyBytes; bytes > limit {
		return ReplyTooLarge(limit)
	}
	// A buffer that grows is in memory twice. Rounding keeps most calls from taking a lock.
	const unit = memory.FreeBytes
	return c.Memory.Reserve(ctx, memory.Reply, (2*bytes+unit-1)/unit*unit)
}

// ReplyLimiter limits a reply that is much larger than the results it is made from.
type ReplyLimiter struct {
	client *Client
	ctx    context.Context
}

func (l ReplyLimiter) Grow(bytes int) error { return l.client.GrowReply(l.ctx, bytes) }

// doMetered executes ops and charges their results to the session. See router.Meter.StopBytes for
// stopBytes, which has no effect in a transaction.
func (c *Call) doMetered(ctx context.Context, ops []op.Op, stopBytes int) []op.Outcome {
	m := &c.Memory
	if !c.InTxn {
		return c.do(m.Context(ctx, stopBytes), ops)
	}
	// A transaction evicts the values that it has read when they exceed its limit.
	defer m.ReleaseTo(max(m.Held(), c.Limits.TransactionBytes))
	return c.do(m.Context(ctx, 0), ops)
}

// FirstDeferred returns the index of the first operation that the router has deferred, or len(out).
func FirstDeferred(out []op.Outcome) int {
	for i := range out {
		if out[i].Err == router.ErrDeferred {
			return i
		}
	}
	return len(out)
}
