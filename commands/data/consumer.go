package data

import (
	"context"
	"errors"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// promptAttempt is how long a first attempt may take and still count as a command that did not wait.
// Such a command is answered even if the client has closed its sending half, as a shell pipe does.
const promptAttempt = 100 * time.Millisecond

// errWaitCancelled ends an attempt without an effect. The wait then reports why it was cancelled.
var errWaitCancelled = errors.New("the wait of the blocked command was cancelled")

// consumer is the client of a blocking command that takes elements or stream entries.
type consumer struct {
	client   *command.Client
	conn     context.Context // ends with the connection
	received time.Time
	waiting  context.Context // of the wait; nil until the command has blocked
}

// begin returns the command.Wait.Begin that blocks the command.
func (c *consumer) begin(block wait.Block) func(context.Context, func(op.Outcome)) {
	return func(ctx context.Context, done func(op.Outcome)) {
		c.waiting = ctx
		block(ctx, func(err error) { done(op.Outcome{Err: err}) })
	}
}

func (c *consumer) hasWaited() bool {
	return c.waiting != nil || time.Since(c.received) > promptAttempt
}

// gone reports whether the client has disconnected.
func (c *consumer) gone() bool {
	if c.conn.Err() != nil {
		return true
	}
	return c.client.Conn.Gone != nil && c.hasWaited() && c.client.Conn.Gone()
}

// consume calls take, unless the client may no longer take anything. The write of take can itself wait, as for a
// pessimistic lock, and then repeats that check. The result is wait.Complete if there is an error.
func (c *consumer) consume(take func(context.Context, *command.Call) (wait.TryResult, error)) (result wait.TryResult, err error) {
	call := c.client.NewCall(&resp.Writer{})
	if c.waiting != nil {
		call = c.client.Host.Background()
	}
	check := func() error { return c.check(call.Host) }
	err = check()
	if err == nil {
		ctx := context.WithoutCancel(c.conn) // A cancelled write has an unknown outcome.
		result, err = take(router.WithRecheck(ctx, check), call)
	}
	switch {
	case errors.Is(err, errWaitCancelled):
		return wait.Empty, nil
	case err != nil:
		return wait.Complete, err
	}
	return result, nil
}

// check returns an error if the client has gone, was unblocked or has lost its permissions.
func (c *consumer) check(host command.Host) error {
	switch {
	case c.gone():
		return command.ErrClientGone
	case c.waiting != nil && errors.Is(c.waiting.Err(), context.Canceled):
		return errWaitCancelled
	case c.hasWaited():
		return host.Reauthorize()
	}
	return nil
}
