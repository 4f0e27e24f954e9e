package client

import (
	"cmp"
	"context"
	"fmt"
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
	err = p.retry(ctx, "", true, func(ctx context.Context, c *Client) error {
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
	return l.start(ctx, ends)
}

// Adopt continues a live lease of the same user, such as one that an earlier process has granted, and
// frees it from any connection. The lease keeps its length, its keys and its locks. Its earlier holder
// must not revoke it. If it has ended, the error matches ErrLost. ctx bounds only this call.
func (p *Pool) Adopt(ctx context.Context, id int64) (*Lease, error) {
	l := &Lease{pool: p, id: id}
	var ends time.Time
	err := p.retry(ctx, decimal(id), true, func(ctx context.Context, c *Client) error {
		ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
		defer cancel()
		if err := l.unbind(ctx, c); err != nil {
			return err
		}
		sent := time.Now()
		if err := l.readLength(ctx, c); err != nil {
			return err
		}
		ends = sent.Add(l.ttl)
		p.reserve(c)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return l.start(ctx, ends)
}

// unbind frees the lease from any connection, by binding it to that of c and closing that.
func (l *Lease) unbind(ctx context.Context, c *Client) error {
	_, err := c.Do(ctx, "LEASE", "RENEW", decimal(l.id), "CONNECTION")
	switch {
	case unsupported(err) || serverErrorHas(err, "ERR value is not an integer"):
		return nil // Below cluster version 4 the lease stays bound. Release 1.2.0 takes the option for a length.
	case err == nil:
		c.Close()
	}
	return err
}

// readLength renews the lease and takes the time that then remains as its length. Adopt does not set
// a length, because a request that is applied late could shorten the lease under a later holder.
func (l *Lease) readLength(ctx context.Context, c *Client) error {
	for attempt := 1; ; attempt++ {
		sent := time.Now()
		replies, err := c.Pipeline(ctx, []string{"LEASE", "RENEW", decimal(l.id)}, []string{"LEASE", "INFO", decimal(l.id)})
		if err := cmp.Or(err, firstError(replies)); err != nil {
			return err
		}
		if replies[1].Nil() {
			return errLeaseEnded
		}
		l.ttl = time.Duration(replies[1].number("ttl-ms")) * time.Millisecond
		switch took := time.Since(sent); {
		case l.ttl+took < TTLMin-time.Millisecond:
			return fmt.Errorf("lease %d lasts about %v, which is too short to renew; use at least %v", l.id, l.ttl, TTLMin)
		case took <= l.ttl/4:
			return nil
		case attempt == lengthAttempts:
			return errLeaseOverdue
		}
	}
}

// lengthAttempts is how often readLength tries. After a slow reply, the remaining time is far below the length.
const lengthAttempts = 5

// start begins to renew a lease that lasts until at least ends.
func (l *Lease) start(ctx context.Context, ends time.Time) (*Lease, error) {
	r := renewal{l.pool, decimal(l.id), l.ttl, l.renew}
	ends, err := r.freshen(ctx, ends)
	if err != nil {
		return nil, interrupted(ctx, err)
	}
	l.keeper = keep(l.pool.open, r, ends, errLeaseOverdue)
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

// TTL returns the lease's length. That of an adopted lease is measured, and can be slightly too short.
func (l *Lease) TTL() time.Duration { return l.ttl }

// Revoke cancels the lease's context and removes its keys and locks. It works even if ctx has
// ended, and takes at most two seconds. After an error the lease expires. Revoking a lease that has
// ended is not an error.
func (l *Lease) Revoke(ctx context.Context) error {
	l.stop()
	return release(ctx, l.pool.tryReserved, decimal(l.id), releaseLimit(l.Expiry()), func(ctx context.Context, c *Client) error {
		_, err := c.Do(ctx, "LEASE", "REVOKE", decimal(l.id))
		return err
	})
}
