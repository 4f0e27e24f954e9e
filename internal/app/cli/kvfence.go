package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun"
)

// errHoldEnded is the error of a fenced write that has found a hold missing.
var errHoldEnded = errors.New("a hold has ended")

// errCannotAssert means that the cluster or the user lacks LOCKASSERT.
var errCannotAssert = errors.New("LOCKASSERT is not available")

// fences returns the holds that --if-held requires, or nil without that flag.
func (c *session) fences() ([]lockrun.Hold, error) {
	if !c.Bool("if-held") {
		return nil, nil
	}
	holds, err := lockrun.Surrounding(c.getenv, c.options.DB)
	if err != nil {
		return nil, usage(fmt.Errorf("--if-held: %w; leave the variables of kahuna lock unchanged", err))
	}
	if len(holds) == 0 {
		return nil, usage(errors.New("--if-held needs a surrounding lock; run this command under kahuna lock"))
	}
	for _, h := range holds {
		if h.DB != c.options.DB {
			return nil, usage(fmt.Errorf("--if-held: lock %q is in database %d, and the key in database %d; use the same --db for both", h.Name, h.DB, c.options.DB))
		}
	}
	return holds, nil
}

// writeFenced sends a KSET or KDEL that takes effect only if all holds exist at its commit. It returns the
// integer reply, or 0 if nothing was changed. IFHELD takes one lock, so a transaction checks the others.
func (c *session) writeFenced(holds []lockrun.Hold, write []string) (int64, error) {
	if len(holds) > 0 {
		write = append(write, "IFHELD", holds[0].Name, fmt.Sprint(holds[0].Token))
	}
	if len(holds) <= 1 {
		reply, err := c.call(false, write...)
		return reply.Int, err
	}
	if err := c.chooseServer(); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.timeout)
	defer cancel()
	if _, err := c.read(); err != nil { // Unlike a pool, this gives up early if no server accepts a connection.
		return 0, err
	}
	pool := client.NewPool(c.options)
	defer pool.Close()
	result, err := c.commitFenced(ctx, pool, client.TxnOptions{}, holds[1:], write)
	if errors.Is(err, errHoldEnded) {
		return 0, nil
	}
	return result, err
}

// commitFenced runs a write in a transaction that commits only if all holds exist. It returns the integer reply, or
// errHoldEnded.
func (c *session) commitFenced(ctx context.Context, pool *client.Pool, o client.TxnOptions, holds []lockrun.Hold, write []string) (int64, error) {
	var reply client.Reply
	writeAfter := func(check func(context.Context, *client.Tx, []lockrun.Hold) error) error {
		return pool.TxnWith(ctx, o, func(tx *client.Tx) (err error) {
			if err = check(ctx, tx, holds); err == nil {
				reply, err = tx.Do(ctx, write...)
			}
			return err
		})
	}
	err := writeAfter(assertHolds)
	if errors.Is(err, errCannotAssert) {
		err = writeAfter(readHolds)
	}
	switch {
	case errors.Is(err, errHoldEnded), replyPrefix(err) == "NOTHELD":
		return 0, errHoldEnded
	case errors.Is(err, context.DeadlineExceeded) && !client.Uncertain(err):
		return 0, exit.With(exit.Unavailable, err)
	}
	return reply.Int, clientFailure(hintTLS(&c.options, err))
}

// replyPrefix returns the prefix of an error reply, and "" for any other error.
func replyPrefix(err error) string {
	if reply, ok := errors.AsType[*client.ServerError](err); ok {
		return reply.Prefix()
	}
	return ""
}

// assertHolds makes the holds conditions of the commit.
func assertHolds(ctx context.Context, tx *client.Tx, holds []lockrun.Hold) error {
	for _, h := range holds {
		err := tx.AssertHeld(ctx, h.Name, h.Token)
		if prefix := replyPrefix(err); prefix == "ERR" || prefix == "NOPERM" {
			return errCannotAssert
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readHolds returns errHoldEnded unless all holds exist. The commit then conflicts with any change of their locks.
func readHolds(ctx context.Context, tx *client.Tx, holds []lockrun.Hold) error {
	for _, h := range holds {
		info, err := tx.Do(ctx, "LOCKINFO", h.Name)
		if err != nil {
			return err
		}
		hasToken := func(holder client.Reply) bool {
			token := holder.Field("token")
			return token != nil && token.Int == h.Token
		}
		if holders := info.Field("holders"); holders == nil || !slices.ContainsFunc(holders.Parts, hasToken) {
			return errHoldEnded
		}
	}
	return nil
}

// unmet returns why a conditional write has changed nothing.
func unmet(holds []lockrun.Hold) string {
	if len(holds) > 0 {
		return "a surrounding lock is no longer held, or another condition failed"
	}
	return "the condition failed"
}
