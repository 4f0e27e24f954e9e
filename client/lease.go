package client

import (
	"context"
	"time"
)

// Lease keeps keys (see WithLease) and locks (see LockRequest) alive. When it ends, the server
// removes them all at one timestamp. It renews itself until Revoke and is safe for concurrent use.
type Lease struct {
	*keeper
	pool *Pool
	id   int64
	ttl  time.Duration
}

// Grant creates a lease. ttl is how long it outlives this process; 0 means TTLDefault. ctx bounds
// only this call. Leases need cluster version 2.
func (p *Pool) Grant(ctx context.Context, ttl time.Duration) (*Lease, error) {
	ttl, err := checkTTL(ttl)
	if err != nil {
		return nil, err
	}
	l := &Lease{pool: p, ttl: ttl}
	var ends time.Time
	// A lease whose reply was lost has no names and expires.
	err = p.retry(ctx, true, func(ctx context.Context, c *Client) error {
		ends = time.Now().Add(ttl)
		r, err := p.doWhileAlive(ctx, c, "LEASE", "GRANT", millis(ttl))
		if err == nil {
			p.reserve(c)
		}
		l.id = r.Int
		return err
	})
	if err != nil {
		return nil, err
	}
	r := renewal{p, ttl, l.renew}
	if ends, err = r.freshen(ctx, ends); err != nil {
		return nil, interrupted(ctx, err)
	}
	l.keeper = keep(p.open, r, ends, errLeaseOverdue)
	return l, nil
}

func (l *Lease) renew(ctx context.Context, c *Client) error {
	r, err := c.Do(ctx, "LEASE", "RENEW", decimal(l.id))
	if err == nil && r.Int == 0 {
		return errLeaseEnded
	}
	return err
}

// ID returns the lease's ID.
func (l *Lease) ID() int64 { return l.id }

// Revoke cancels the lease's context and removes its keys and locks. It works even if ctx has
// ended, and takes at most two seconds. After an error the lease expires. Revoking a lease that has
// ended is not an error.
func (l *Lease) Revoke(ctx context.Context) error {
	l.stop()
	return release(ctx, l.pool.tryReserved, releaseLimit(l.Expiry()), func(ctx context.Context, c *Client) error {
		_, err := c.Do(ctx, "LEASE", "REVOKE", decimal(l.id))
		return err
	})
}
