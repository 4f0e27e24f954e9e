package client

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"
)

// attemptKind says what the renewer knows before an attempt. A batch takes the greatest kind of its renewals.
//
//	kind          precheck            time for the replies
//	ordinary      PING, if it is due  the timeout
//	afterLoss     TIMESTAMP           twice the timeout
//	afterTimeout  TIMESTAMP           twice the timeout; a TLS handshake gets no time of its own
//	slowCluster   none                the timeout, and spareTime unless that has sufficed for the last reply
type attemptKind int

const (
	ordinary     attemptKind = iota
	afterLoss                // the connection of the last attempt broke before the reply
	afterTimeout             // the last attempt waited for its reply in vain
	slowCluster              // see slowness
)

// kindAfter returns the kind of the attempt that follows an error, which may be nil.
func kindAfter(err error) attemptKind {
	switch {
	case !broken(err):
		return ordinary
	case errors.Is(err, os.ErrDeadlineExceeded):
		return afterTimeout
	}
	return afterLoss
}

// batchPlan says how one attempt at a batch is made.
type batchPlan struct {
	kind     attemptKind
	addr     int
	timeout  time.Duration
	extra    time.Duration // for the replies of a server that may be slow
	failures int
	fresh    bool // see wantsNewConnection
}

// batchResult is the outcome of one attempt at a batch.
type batchResult struct {
	began time.Time
	// replyTime is how long the renewals took after the precheck.
	replyTime time.Duration
	// dispatched is set if the server has received the renewals, so that one of their partitions may be at fault.
	dispatched bool
	errs       []error // for each renewal
}

func (r *renewer) plan(batch []*schedule) batchPlan {
	r.mu.Lock()
	defer r.mu.Unlock()
	plan := batchPlan{addr: r.pool.leaderOf(batch[0].name), timeout: callTimeout, failures: batch[0].failures}
	for _, s := range batch {
		plan.timeout = min(plan.timeout, s.timeout())
		plan.kind = max(plan.kind, kindAfter(s.err))
		plan.fresh = plan.fresh || wantsNewConnection(s.err)
	}
	if plan.kind != ordinary {
		plan.extra = plan.timeout
	}
	if r.slowness.confirmed() && !batch[0].check {
		plan = batchPlan{addr: r.slowness.addr, timeout: plan.timeout, kind: slowCluster}
		if !r.slowness.sufficed {
			plan.extra = r.spareTime(batch, plan.timeout)
		}
	}
	return plan
}

// spareTime returns how much longer than its timeout an attempt may wait for a slow server. That server may have failed
// meanwhile, so a fifth of the timeout remains for another one. The caller holds mu.
func (r *renewer) spareTime(batch []*schedule, timeout time.Duration) time.Duration {
	spare := timeout
	for _, s := range batch {
		untilLoss := r.pool.clock.until(s.ends) - Margin(s.ttl)
		spare = min(spare, untilLoss-timeout-timeout/5)
	}
	return max(spare, 0)
}

// attempt sends a batch to one server. If that fails, the pool moves on to the next server.
func (r *renewer) attempt(batch []*schedule, plan batchPlan) batchResult {
	renewals := make([]renewal, len(batch))
	for i, s := range batch {
		renewals[i] = s.renewal
	}
	result := batchResult{began: r.pool.clock.now()}
	exchange := func(ctx context.Context, c *Client) error {
		if err := r.precheck(ctx, c, len(batch), plan); err != nil {
			return err
		}
		if c.conn != nil {
			c.conn.onLate = r.lateHandler(batch, result.began)
		}
		sent := time.Now()
		result.dispatched, result.errs = true, c.renewAll(ctx, renewals)
		result.replyTime = time.Since(sent)
		if c.conn != nil {
			r.pool.pingers[c.next].noteReply()
		}
		return transientError(result.errs)
	}
	limit := min(plan.timeout+plan.extra, callTimeout)
	var err error
	switch o := r.pool.o; {
	case batch[0].check:
		err = r.pool.onceApart(plan.addr, limit, plan.failures, exchange)
	case o.Spread && o.usesTLS() && plan.kind != afterTimeout:
		err = r.pool.onceReserved(plan.addr, 0, plan.fresh, afterHandshake(plan.timeout, limit, exchange))
	default:
		err = r.pool.onceReserved(plan.addr, limit, plan.fresh, exchange)
	}
	if !result.dispatched {
		result.errs = slices.Repeat([]error{err}, len(batch))
	}
	return result
}

// afterHandshake returns an attempt that connects within a timeout, and then has the whole limit for an exchange.
//
// When a fleet reconnects, a TLS handshake can take longer than one address's share of the timeout, or leave too little of
// it for the reply. If the clients gave up there, their repeated handshakes would keep the servers that slow until the leases
// expire. In return, a frozen server costs one attempt. That is too much after an overdue reply, because the grace period of
// a job can begin after two attempts.
func afterHandshake(timeout, limit time.Duration, exchange func(context.Context, *Client) error) func(context.Context, *Client) error {
	undivided := func(rest time.Duration, _ int) time.Duration { return rest }
	return func(ctx context.Context, c *Client) error {
		err := once(ctx, min(timeout, c.o.DialTimeout), func(ctx context.Context) error { return c.connectWith(ctx, undivided) })
		if err != nil {
			return err
		}
		return once(ctx, limit, func(ctx context.Context) error { return exchange(ctx, c) })
	}
}

// transientError returns the first error that another attempt may avoid, or nil.
func transientError(errs []error) error {
	for _, err := range errs {
		if Unchanged(err) || Uncertain(err) {
			return err
		}
	}
	return nil
}

// precheck connects and checks the server before it gets a batch of renewals. That tells a failed server from a failed
// partition, which saves splitting the batch.
func (r *renewer) precheck(ctx context.Context, c *Client, renewals int, plan batchPlan) error {
	if plan.kind == slowCluster {
		return c.connect(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, plan.timeout)
	defer cancel()
	if err := c.connect(ctx); err != nil {
		return err
	}
	c.conn.onLate = r.lateHandler(nil, time.Time{})
	var err error
	switch {
	case plan.kind != ordinary:
		_, err = c.Do(ctx, "TIMESTAMP")
	case renewals > 1 && !c.conn.trusted():
		err = c.ping(ctx)
	}
	if Unchanged(err) || Uncertain(err) {
		return err
	}
	return nil // The user may lack the permission for these commands.
}
