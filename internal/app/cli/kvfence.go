package cli

import (
	"context"
	"errors"
	"fmt"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun"
	"kahuna/internal/app/remote"
)

// fences returns the holds that --if-held requires, or nil without that flag.
func (c *session) fences() ([]lockrun.Hold, error) {
	if !c.Bool("if-held") {
		return nil, nil
	}
	holds, err := lockrun.Surrounding(c.getenv, c.Options.DB)
	if err != nil {
		return nil, usage(fmt.Errorf("--if-held: %w; leave the variables of kahuna lock unchanged", err))
	}
	if len(holds) == 0 {
		return nil, usage(errors.New("--if-held needs a surrounding lock; run this command under kahuna lock"))
	}
	for _, h := range holds {
		if h.DB != c.Options.DB {
			return nil, usage(fmt.Errorf("--if-held: lock %q is in database %d, and the key in database %d; use the same --db for both", h.Name, h.DB, c.Options.DB))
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
	ctx, cancel := context.WithTimeout(c.ctx, c.Timeout)
	defer cancel()
	if _, err := c.read(); err != nil { // Unlike a pool, this gives up early if no server accepts a connection.
		return 0, err
	}
	pool := client.NewPool(c.Options)
	defer pool.Close()
	var reply client.Reply
	err := pool.Txn(ctx, func(tx *client.Tx) (err error) {
		for _, h := range holds[1:] {
			if err := tx.AssertHeld(ctx, h.Name, h.Token); err != nil {
				return err
			}
		}
		reply, err = tx.Do(ctx, write...)
		return err
	})
	switch {
	case remote.HasPrefix(err, "NOTHELD"):
		return 0, nil
	case errors.Is(err, context.DeadlineExceeded) && !client.Uncertain(err):
		return 0, exit.With(exit.Unavailable, err)
	}
	return reply.Int, clientFailure(c.HintTLS(err))
}

// unmet returns why a conditional write has changed nothing.
func unmet(holds []lockrun.Hold) string {
	if len(holds) > 0 {
		return "a surrounding lock is no longer held, or another condition failed"
	}
	return "the condition failed"
}
