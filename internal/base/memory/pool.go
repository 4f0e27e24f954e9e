// Package memory keeps a process within a memory budget. A Pool limits the memory that client
// commands and replies use together, a Governor steers Go's garbage collector, and DefaultBudget
// derives a budget from the cgroup or the machine. See docs/internals/memory.md.
package memory

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Errors of Account.Wait.
var (
	// ErrExhausted reports that no memory became free in time.
	ErrExhausted = errors.New("the node has no free memory for this command (see memory-bytes-max); nothing was changed")
	// ErrTooLarge reports that a connection needs more than PoolConfig.AccountBytes.
	ErrTooLarge = errors.New("the command is too large: it needs more memory than one connection may use; send less at once or raise memory-bytes-max")
)

// PoolConfig holds the limits of a Pool.
type PoolConfig struct {
	// Bytes limits all accounts together, except for the one with the overdraft.
	Bytes int64
	// AccountBytes limits one account.
	AccountBytes int64
	// Timeout ends a wait if the queue has not advanced for this long.
	Timeout time.Duration
}

// timeoutsPerWait limits a wait in a queue that advances, as a multiple of PoolConfig.Timeout. A
// refused command must still be received, and is usually sent again, so early refusals add load.
const timeoutsPerWait = 5

// Pool divides memory among accounts. It is safe for concurrent use.
//
// An account can wait for more memory while it holds some, so all accounts could wait for each
// other. To prevent this deadlock, one account at a time gets an overdraft: it may grow up to
// AccountBytes without waiting. The total is therefore at most Bytes + AccountBytes.
//
// A quarter of Bytes is kept for small accounts, so that a few clients that send or receive large
// values slowly do not block ordinary commands.
type Pool struct {
	cfg      PoolConfig
	pressure atomic.Bool

	mu        sync.Mutex
	used      int64    // granted to the accounts without the overdraft
	overdraft *Account // nil if no account has it
	waiters   []*waiter
	advanced  time.Time // when the first waiter was last served
	waits     int64
	refusals  int64
}

// smallBytes is the size up to which an account may use the whole pool.
const smallBytes = 512 << 10

// waiter is an account that waits until it is granted a total of bytes.
type waiter struct {
	account *Account
	bytes   int64
	// grows is set if the account already holds memory for the same use.
	grows   bool
	granted chan struct{}
}

// NewPool returns an empty pool.
func NewPool(cfg PoolConfig) *Pool { return &Pool{cfg: cfg} }

// PoolStats describes a Pool.
type PoolStats struct {
	UsedBytes int64 // currently granted
	Waiting   int   // accounts that are waiting
	Waits     int64 // waits since the start
	Refusals  int64 // failed calls of Wait since the start
}

// Stats returns the current statistics. They are zero for a nil pool.
func (p *Pool) Stats() PoolStats {
	if p == nil {
		return PoolStats{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s := PoolStats{UsedBytes: p.used, Waiting: len(p.waiters), Waits: p.waits, Refusals: p.refusals}
	if p.overdraft != nil {
		s.UsedBytes += p.overdraft.granted
	}
	return s
}

// SetPressure records whether the process is close to its budget. Under pressure the pool shrinks
// to an eighth, so that large commands run one at a time.
func (p *Pool) SetPressure(on bool) {
	if p.pressure.Swap(on) && !on {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.wake()
	}
}

// fits reports whether a can hold a total of bytes without the overdraft. A large account does not
// overtake waiters. The caller holds p.mu.
func (p *Pool) fits(a *Account, bytes int64, behindWaiters bool) bool {
	limit := p.cfg.Bytes
	if p.pressure.Load() {
		limit /= 8
	}
	if bytes > smallBytes {
		if behindWaiters {
			return false
		}
		limit -= limit / 4
	}
	if a != p.overdraft {
		bytes -= a.granted
	}
	return p.used+bytes <= limit
}

// assign sets the grant of a, with or without the overdraft. The caller holds p.mu.
func (p *Pool) assign(a *Account, bytes int64, overdraft bool) {
	if a == p.overdraft {
		p.overdraft = nil
	} else {
		p.used -= a.granted
	}
	if a.granted = bytes; overdraft {
		p.overdraft = a
	} else {
		p.used += bytes
	}
}

// grant raises the grant of a to bytes, if that is possible now. The caller holds p.mu.
func (p *Pool) grant(a *Account, bytes int64, behindWaiters, mayOverdraw bool) bool {
	switch {
	case bytes > p.cfg.AccountBytes:
		return false
	case a != p.overdraft && p.fits(a, bytes, behindWaiters):
		p.assign(a, bytes, false)
	case mayOverdraw && (p.overdraft == nil || p.overdraft == a):
		p.assign(a, bytes, true)
	default:
		return false
	}
	return true
}

// wake serves the waiters in order. The caller holds p.mu.
func (p *Pool) wake() {
	behind := false
	p.waiters = slices.DeleteFunc(p.waiters, func(w *waiter) bool {
		if !p.grant(w.account, w.bytes, behind, true) {
			behind = true
			return false
		}
		if !behind {
			p.advanced = time.Now()
		}
		close(w.granted)
		return true
	})
}

func (p *Pool) try(a *Account, bytes int64, mayOverdraw bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.grant(a, bytes, len(p.waiters) > 0, mayOverdraw)
}

// force sets the grant of a, whether or not it fits.
func (p *Pool) force(a *Account, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lowers := bytes < a.granted
	p.assign(a, bytes, a == p.overdraft && bytes > 0 && !p.fits(a, bytes, false))
	if lowers || p.overdraft == nil {
		p.wake()
	}
}

// wait raises the grant of a to bytes. Waiters that grow go before the others, because the memory
// that they hold is idle until they are served.
func (p *Pool) wait(ctx context.Context, a *Account, bytes int64, grows bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if bytes > p.cfg.AccountBytes {
		p.refusals++
		return ErrTooLarge
	}
	place := len(p.waiters)
	for grows && place > 0 && !p.waiters[place-1].grows {
		place--
	}
	if p.grant(a, bytes, place > 0, true) {
		return nil
	}
	w := &waiter{account: a, bytes: bytes, grows: grows, granted: make(chan struct{})}
	p.waiters = slices.Insert(p.waiters, place, w)
	p.waits++
	if p.await(ctx, w) {
		return nil
	}
	p.waiters = slices.DeleteFunc(p.waiters, func(other *waiter) bool { return other == w })
	p.refusals++
	p.wake()
	return ErrExhausted
}

// await reports whether w is served in time. The caller holds p.mu, which is released meanwhile.
func (p *Pool) await(ctx context.Context, w *waiter) bool {
	end := time.Now().Add(timeoutsPerWait * p.cfg.Timeout)
	timer := time.NewTimer(p.cfg.Timeout)
	defer timer.Stop()
	for {
		p.mu.Unlock()
		select {
		case <-w.granted:
		case <-timer.C:
		case <-ctx.Done():
		}
		p.mu.Lock()
		if !slices.Contains(p.waiters, w) {
			return true
		}
		left := min(time.Until(p.advanced.Add(p.cfg.Timeout)), time.Until(end))
		if left <= 0 || ctx.Err() != nil {
			return false
		}
		timer.Reset(left)
	}
}
