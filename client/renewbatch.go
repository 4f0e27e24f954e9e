package client

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"
)

// batchPlan says how one attempt at a batch is made.
type batchPlan struct {
	addr       int
	timeout    time.Duration
	extra      time.Duration // for the replies of a server that may be slow
	failures   int
	unanswered bool // the last attempt got no reply
	overdue    bool // it waited for that reply until its timeout
	fresh      bool // see wantsNewConnection
	slow       bool // the cluster is slow, so the attempt needs no precheck and no new connection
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
		plan.unanswered = plan.unanswered || broken(s.err)
		plan.overdue = plan.overdue || broken(s.err) && errors.Is(s.err, os.ErrDeadlineExceeded)
		plan.fresh = plan.fresh || wantsNewConnection(s.err)
	}
	if plan.unanswered {
		plan.extra = plan.timeout
	}
	if r.slowness.confirmed() && !batch[0].check {
		plan = batchPlan{addr: r.slowness.addr, timeout: plan.timeout, slow: true}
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
	case o.Spread && o.TLS != nil && !plan.overdue:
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
	if plan.slow {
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
	case plan.unanswered:
		_, err = c.Do(ctx, "TIMESTAMP")
	case renewals > 1 && !c.conn.trusted():
		err = c.ping(ctx)
	}
	if Unchanged(err) || Uncertain(err) {
		return err
	}
	return nil // The user may lack the permission for these commands.
}
