package wait

import (
	"errors"
	"hash/crc32"
	"sync/atomic"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

const (
	// recentWrite is how recently the partition must have run a write of this node for a wait to begin with one. Unlike
	// a call, a write cannot be cancelled, and a waiter is not in the queue until that write is refused. It must therefore
	// not be sent to a leader that is slow or has stopped. Without other writes it would share no message anyway.
	recentWrite = 50 * time.Millisecond
	// contendedTime is how long the waits for a lock begin with a call after a first write has failed.
	contendedTime = time.Second
)

// contendedLocks has, by the hash of a lock's name, the time on the monotonic clock until which the lock counts
// as contended. A collision only costs a call.
type contendedLocks [1024]atomic.Int64

func (c *contendedLocks) until(name []byte) *atomic.Int64 {
	return &c[crc32.ChecksumIEEE(name)%uint32(len(c))]
}

// beginsWithWrite reports whether the first attempt is a write. That shares a message with the node's other writes,
// whereas a call to another node has a message of its own.
func (w *lockWait) beginsWithWrite() bool {
	if w.Waited > 0 || w.Acquire.Lease != 0 { // A later slice may have a position. A lease's command has made the write.
		return false
	}
	s := w.s
	leader := s.router.Leaders().Leader(w.partition())
	remote := leader != "" && leader != s.self
	contended := int64(w.started) < s.contended.until(w.Acquire.Name).Load()
	return remote && !contended && s.router.WroteWithin(w.partition(), recentWrite)
}

// firstWrite acquires a lock that is free and has no waiters, and otherwise continues with a call. It does not wait
// for an intent, because only the queue keeps the order of those that do.
func (w *lockWait) firstWrite() {
	s := w.s
	ctx, cancel := w.writeContext(2 * finalAttemptTimeout) // As for a call.
	out := s.router.Try(ctx, []op.Op{w.Acquire})[0]
	cancel()
	if !out.Done {
		s.contended.until(w.Acquire.Name).Store(int64(s.deps.Mono() + contendedTime))
	}
	leaderless := errors.Is(out.Err, router.ErrClusterDown) && s.router.Leaders().Leader(w.partition()) == ""
	over := refused(&out) && w.ctx.Err() != nil && !w.Keep // With Keep, the waiter needs a position for its next slice.
	switch {
	case errors.Is(out.Err, router.ErrUncertain):
		w.finish(op.Outcome{Err: errMayHold})
	case out.Done, leaderless, over:
		w.finish(out)
	case cancelled(w.ctx):
		w.finish(op.Outcome{Err: errCancelled})
	default:
		w.call(directCallsMax)
	}
}
