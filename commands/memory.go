package commands

import (
	"context"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// sessionMemory charges a session's results and replies to its account. Only the connection's
// goroutine uses it.
type sessionMemory struct {
	router.Meter
	// metered is parent with the meter. It is cached because most calls have the same context.
	parent, metered context.Context
}

// context returns a context in which the router charges results to the session. See
// router.Meter.StopBytes for stopBytes.
func (m *sessionMemory) context(ctx context.Context, stopBytes int) context.Context {
	if ctx != m.parent {
		m.parent, m.metered = ctx, router.WithMeter(ctx, &m.Meter)
	}
	m.StopBytes = stopBytes
	return m.metered
}

// held returns the bytes that are held for results and replies.
func (m *sessionMemory) held() int { return m.Account.Held(memory.Reply) }

// releaseTo releases what is held for results and replies above bytes.
func (m *sessionMemory) releaseTo(bytes int) {
	if m.held() > bytes {
		m.Account.Set(memory.Reply, bytes)
	}
}

// reserve waits until the session holds at least bytes for a use.
func (m *sessionMemory) reserve(ctx context.Context, u memory.Use, bytes int) error {
	if bytes <= m.Account.Held(u) {
		return nil
	}
	if err := m.Account.Wait(ctx, u, bytes); err != nil {
		return router.MemoryError(err)
	}
	return nil
}

// growReply is called while a reply is built, with its size so far. It returns an error if the
// reply is too large or the node has no memory for it.
func (s *Session) growReply(ctx context.Context, bytes int) error {
	if limit := s.h.limits.ReplyBytes; bytes > limit {
		return resp.Error("ERR " + tooLarge("reply", limit))
	}
	// A buffer that grows is in memory twice. Rounding keeps most calls from taking a lock.
	const step = memory.FreeBytes
	return s.memory.reserve(ctx, memory.Reply, (2*bytes+step-1)/step*step)
}

// replyGuard returns growReply for a replyFunc, which has no context.
func (s *Session) replyGuard(ctx context.Context) replyGuard { return replyGuard{s, ctx} }

// replyGuard limits a reply that is much larger than the results it is made from.
type replyGuard struct {
	s   *Session
	ctx context.Context
}

func (g replyGuard) grow(bytes int) error { return g.s.growReply(g.ctx, bytes) }

// doMetered executes ops and charges their results to the session. See router.Meter.StopBytes for
// stopBytes, which has no effect in a transaction.
func (c *call) doMetered(ctx context.Context, ops []op.Op, stopBytes int) []op.Outcome {
	m := &c.s.memory
	if !c.inTxn {
		return c.do(m.context(ctx, stopBytes), ops)
	}
	// A transaction evicts the values that it has read when they exceed its limit.
	defer m.releaseTo(max(m.held(), c.s.h.limits.TransactionBytes))
	out := c.do(m.context(ctx, 0), ops)
	for i := range out {
		if out[i].Err == nil {
			c.announce(ops[i], &out[i].Result)
		}
	}
	return out
}

// firstDeferred returns the index of the first operation that the router has deferred, or len(out).
func firstDeferred(out []op.Outcome) int {
	for i := range out {
		if out[i].Err == router.ErrDeferred {
			return i
		}
	}
	return len(out)
}

// retainsMemory reports whether a command leaves state in the session that no account covers.
func retainsMemory(row *Command) bool {
	switch row.Name {
	case "subscribe", "psubscribe", "ssubscribe", "monitor":
		return true
	}
	return false
}
