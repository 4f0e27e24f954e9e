package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Forever is a LockRequest.Wait that only the context ends.
const Forever = 100 * 365 * 24 * time.Hour

// LockRequest describes the locks for Pool.Acquire.
type LockRequest struct {
	Names []string // at least one; all are acquired or none
	// Owner identifies the holder. The default is unique to this request. A process that restarts
	// with the same owner gets its locks back immediately, with new tokens. Concurrent holders must
	// not share an owner: the later one takes the locks away from the earlier one.
	Owner   string
	TTL     time.Duration // how long the locks outlive this process; 0 means TTLDefault
	Wait    time.Duration // how long to wait for other owners; 0 tries once
	Shared  bool
	Permits int // semaphore size; 0 means exclusive
	// Lease, if set, replaces TTL: the locks are released together with the lease's other names.
	// The Hold then polls LOCKINFO instead of renewing, to detect a LOCKBREAK. It lasts as long as
	// the Lease even if the polls fail.
	Lease *Lease
	// Label says who or what holds the locks, for people and for Pool.Holders. The default owner becomes
	// LABEL@HOST:PID:RANDOM and stays unique. The default is Options.Label.
	Label string
}

// complete checks r and applies the defaults.
func (r *LockRequest) complete(label string) (err error) {
	switch {
	case len(r.Names) == 0:
		return errors.New("LockRequest.Names is empty; name at least one lock")
	case r.Wait < 0 || r.Permits < 0:
		return fmt.Errorf("the wait (%v) and the permits (%d) must not be negative", r.Wait, r.Permits)
	case r.Shared && r.Permits > 0:
		return errors.New("LockRequest has both Shared and Permits; set only one")
	case r.Owner != "" && r.Label != "":
		return errors.New("LockRequest has both Owner and Label; set only one")
	case r.Lease != nil:
		r.TTL = r.Lease.ttl
	}
	r.Names, r.Wait = slices.Clone(r.Names), min(r.Wait, Forever)
	if r.Owner == "" {
		r.Owner, err = labelledOwner(cmp.Or(r.Label, label))
		if err != nil {
			return err
		}
	}
	r.TTL, err = checkTTL(r.TTL)
	return err
}

// Hold is the possession of one or more locks. It renews them until Unlock, which must be called
// even if the locks were lost. It is safe for concurrent use.
type Hold struct {
	*keeper
	h      *claim
	grants []grant

	unlock   sync.Once
	unlocked error
}

// Acquire acquires all locks of r or none. ctx bounds only the acquisition. If other owners still
// hold a lock after r.Wait, the error is a *HeldError.
//
// After any error, Acquire releases what it may have acquired, which can take two seconds beyond
// the end of ctx. It also gives up its unanswered requests, so that they are not granted later. Unless r
// names an owner, it then repeats the release in the background.
func (p *Pool) Acquire(ctx context.Context, r LockRequest) (*Hold, error) {
	unique := r.Owner == ""
	if err := errors.Join(r.complete(p.o.Label), ctx.Err()); err != nil {
		return nil, err
	}
	if err := p.beginAcquiring(); err != nil {
		return nil, err
	}
	defer p.acquiring.Done()
	h := newClaim(r, p)
	h.unique = unique
	acquiring, cancel := within(ctx, h.scope())
	defer cancel()
	err := h.acquire(acquiring)
	if err == nil && h.scope().Err() == nil {
		grants := h.grants(r.Names)
		return &Hold{keeper: h.renewal(grants).keep(h.scope(), h.ends, errLockOverdue), h: h, grants: grants}, nil
	}
	cancel() // The caller waits for the release only briefly.
	// A campaign revokes its lease instead, which also gives up the unanswered requests.
	if r.Lease == nil || r.Lease.near == "" {
		h.finish(acquiring, releaseTimeout)
	}
	if cause := context.Cause(h.scope()); cause != nil {
		return nil, cause
	}
	err = interrupted(ctx, err)
	if held, ok := errors.AsType[*HeldError](err); ok {
		h.nameHolders(ctx, held)
	}
	return nil, err
}

// Token returns the fencing token of the first lock. Every later grant of that lock has a larger
// one. Pass it to the protected resource, which must reject a token smaller than one it has seen.
func (h *Hold) Token() int64 { return h.grants[0].token }

// Tokens returns the fencing tokens in the order of LockRequest.Names.
func (h *Hold) Tokens() []int64 {
	tokens := make([]int64, len(h.grants))
	for i, g := range h.grants {
		tokens[i] = g.token
	}
	return tokens
}

// Owner returns the owner ID, as LOCKINFO shows it.
func (h *Hold) Owner() string { return h.h.lock.Owner }

// Expiry returns the earliest time at which a lock can expire without another renewal.
func (h *Hold) Expiry() time.Time {
	if lease := h.h.lock.Lease; lease != nil {
		return lease.Expiry()
	}
	return h.keeper.Expiry()
}

// Unlock cancels the hold's context and releases the locks. It fails after two seconds if no server
// responds, and otherwise waits for the reply of a slow one. It works even if ctx has ended, and then
// takes at most two seconds. Later calls return the same result.
//
// The error matches ErrLost if a lock had already ended, other than by the Revoke of its lease. The work
// may then have overlapped with that of another holder. After any other error the locks expire.
func (h *Hold) Unlock(ctx context.Context) error {
	h.unlock.Do(func() {
		h.stop(ErrReleased)
		h.unlocked = h.h.finish(ctx, releaseLimit(time.Until(h.Expiry())))
	})
	return h.unlocked
}

// Mutex is an exclusive lock with a fair queue. It is safe for concurrent use and not reentrant:
// each call is a separate owner.
type Mutex struct {
	pool    *Pool
	request LockRequest
}

// Mutex returns the lock with a name. ttl is how long a hold outlives its process; 0 means
// TTLDefault.
func (p *Pool) Mutex(name string, ttl time.Duration) *Mutex {
	return &Mutex{p, LockRequest{Names: []string{name}, TTL: ttl}}
}

// Lock waits for the lock until ctx ends. See Pool.Acquire.
func (m *Mutex) Lock(ctx context.Context) (*Hold, error) {
	r := m.request
	r.Wait = Forever
	return m.pool.Acquire(ctx, r)
}

// TryLock acquires the lock if it is free. Otherwise its error matches ErrHeld.
func (m *Mutex) TryLock(ctx context.Context) (*Hold, error) { return m.pool.Acquire(ctx, m.request) }

// RWMutex is a lock for one writer or any number of readers, who are served in arrival order.
type RWMutex struct {
	Mutex
	shared Mutex
}

// RWMutex returns the read-write lock with a name. ttl is as for Pool.Mutex.
func (p *Pool) RWMutex(name string, ttl time.Duration) *RWMutex {
	m := &RWMutex{*p.Mutex(name, ttl), *p.Mutex(name, ttl)}
	m.shared.request.Shared = true
	return m
}

// RLock waits for a shared hold until ctx ends.
func (m *RWMutex) RLock(ctx context.Context) (*Hold, error) { return m.shared.Lock(ctx) }

// TryRLock acquires a shared hold unless a writer holds or awaits the lock. Otherwise its error
// matches ErrHeld.
func (m *RWMutex) TryRLock(ctx context.Context) (*Hold, error) { return m.shared.TryLock(ctx) }

// Semaphore is a lock with a limited number of holders. Hold.Unlock returns a permit.
type Semaphore struct{ lock Mutex }

// Semaphore returns the semaphore with a name. All its users must pass the same number of permits.
// ttl is as for Pool.Mutex.
func (p *Pool) Semaphore(name string, permits int, ttl time.Duration) *Semaphore {
	s := &Semaphore{*p.Mutex(name, ttl)}
	s.lock.request.Permits = permits
	return s
}

// Acquire waits for a permit until ctx ends.
func (s *Semaphore) Acquire(ctx context.Context) (*Hold, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	return s.lock.Lock(ctx)
}

// TryAcquire acquires a permit if one is free. Otherwise its error matches ErrHeld.
func (s *Semaphore) TryAcquire(ctx context.Context) (*Hold, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	return s.lock.TryLock(ctx)
}

func (s *Semaphore) check() error {
	if r := s.lock.request; r.Permits < 1 {
		return fmt.Errorf("semaphore %q has %d permits; it needs at least 1", r.Names[0], r.Permits)
	}
	return nil
}
