package memory

import (
	"context"
	"math"
)

// Use is a purpose for which a connection holds memory.
type Use int

// The uses of an Account.
const (
	Input       Use = iota // commands that are being received or executed
	Reply                  // results and unsent replies
	Transaction            // the queue of MULTI, or the reads and writes of BEGIN
	uses
)

// FreeBytes is how much an account may hold for each use without a grant from the pool. Ordinary
// commands stay below it, so they take no lock and never wait.
const FreeBytes = 16 << 10

// Account is one connection's share of a Pool. It is not safe for concurrent use. A nil Account has
// no limit.
//
// Try, TrySpare, Wait and Set take the new total for a use. Lowering a total always succeeds.
type Account struct {
	pool *Pool
	held [uses]int
	// granted is the part of held above FreeBytes. It changes under pool.mu, and only during a call
	// of the owner.
	granted int64
}

// NewAccount returns an empty account, or nil if p is nil.
func (p *Pool) NewAccount() *Account {
	if p == nil {
		return nil
	}
	return &Account{pool: p}
}

// NewSibling returns another empty account of the same pool.
func (a *Account) NewSibling() *Account {
	if a == nil {
		return nil
	}
	return a.pool.NewAccount()
}

// PoolBytes returns the limit of all accounts together.
func (a *Account) PoolBytes() int64 {
	if a == nil {
		return math.MaxInt64
	}
	return a.pool.cfg.Bytes
}

// Held returns the bytes held for a use.
func (a *Account) Held(u Use) int {
	if a == nil {
		return 0
	}
	return a.held[u]
}

// needed returns the grant that is needed to hold bytes for u.
func (a *Account) needed(u Use, bytes int) int64 {
	return a.granted + int64(max(bytes, FreeBytes)-max(a.held[u], FreeBytes))
}

// Set holds bytes even if they do not fit. It releases memory, or records memory that is already
// allocated.
func (a *Account) Set(u Use, bytes int) {
	if a == nil {
		return
	}
	if need := a.needed(u, bytes); need != a.granted {
		a.pool.force(a, need)
	}
	a.held[u] = bytes
}

// Try holds bytes if that needs no waiting.
func (a *Account) Try(u Use, bytes int) bool { return a.try(u, bytes, true) }

// TrySpare is like Try, but does not use the overdraft. It is for memory that the caller can do
// without.
func (a *Account) TrySpare(u Use, bytes int) bool { return a.try(u, bytes, false) }

func (a *Account) try(u Use, bytes int, mayOverdraw bool) bool {
	if a == nil {
		return true
	}
	need := a.needed(u, bytes)
	if need <= a.granted {
		a.Set(u, bytes)
		return true
	}
	if !a.pool.try(a, need, mayOverdraw) {
		return false
	}
	a.held[u] = bytes
	return true
}

// Wait holds bytes, and waits for them if necessary. It returns ErrTooLarge, or ErrExhausted if the
// wait times out (see PoolConfig.Timeout) or ctx ends.
func (a *Account) Wait(ctx context.Context, u Use, bytes int) error {
	if a.Try(u, bytes) {
		return nil
	}
	if err := a.pool.wait(ctx, a, a.needed(u, bytes), a.held[u] > FreeBytes); err != nil {
		return err
	}
	a.held[u] = bytes
	return nil
}

// UnderPressure reports whether the process is close to its budget.
func (a *Account) UnderPressure() bool { return a != nil && a.pool.pressure.Load() }

// Overcommitted reports whether Set has taken the pool to more than twice its size, and this
// account is one of the large ones that did so.
func (a *Account) Overcommitted() bool {
	if a == nil || a.granted <= smallBytes {
		return false
	}
	p := a.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	return a != p.overdraft && p.used > 2*p.cfg.Bytes
}

// Close releases everything.
func (a *Account) Close() {
	for u := range uses {
		a.Set(u, 0)
	}
}
