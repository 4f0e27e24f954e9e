package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"kahuna/client"
	"kahuna/internal/app/exit"
)

// session is an invocation with a client, which connects on first use.
type session struct {
	*invocation
	client  *client.Client
	options client.Options
	// timeout is the time for a request with its retries: --timeout, less what chooseServer has used.
	timeout time.Duration
	// greeted is set if the HELLO of chooseServer serves for the next write.
	greeted bool
}

func newSession(c *invocation, o client.Options) *session {
	return &session{invocation: c, client: client.New(o), options: o, timeout: c.Duration("timeout")}
}

// newDataSession is newSession for a subcommand that any node may serve.
func newDataSession(c *invocation, o client.Options) *session {
	return newSession(c, withNodeAddresses(c.ctx, o, net.DefaultResolver.LookupHost))
}

// close closes the current client, which chooseServer may have replaced.
func (c *session) close() { c.client.Close() }

// connected returns an action that runs fn with a client for the connection flags.
func connected(fn func(*session) error) action {
	return func(c *invocation) error {
		o, err := c.clientOptions()
		if err != nil {
			return err
		}
		open := newDataSession
		if c.Command.Name == "ping" {
			open = newSession
		}
		s := open(c, o)
		defer s.close()
		return fn(s)
	}
}

// try retries a request until it succeeds, the policy forbids another attempt, or --timeout expires.
func (c *session) try(policy client.Policy, request func(context.Context) error) error {
	return c.tryFor(c.timeout, policy, request)
}

// tryFor is try with another timeout.
func (c *session) tryFor(timeout time.Duration, policy client.Policy, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	policy.Unreachable = unreachableTimeout
	return hintTLS(&c.options, c.client.Try(ctx, policy, request))
}

// call sends one write and returns its reply. It retries errors that guarantee no effect and, if
// repeatable, also those with an unknown outcome.
func (c *session) call(repeatable bool, args ...string) (reply client.Reply, err error) {
	if err := c.chooseServer(); err != nil {
		return reply, err
	}
	return c.write(repeatable, args...)
}

// write is call for a session that has chosen its server.
func (c *session) write(repeatable bool, args ...string) (reply client.Reply, err error) {
	timeout := c.timeout
	policy := client.Policy{Repeatable: repeatable, Attempt: timeout}
	if len(c.options.Addrs) > 1 && !repeatable {
		// The write can still find its node cut off. CLUSTERDOWN takes just over half of the default timeout, and Try
		// begins no attempt that has less time than the previous one took. So a retry may end a little later.
		timeout += min(timeout/10, time.Second)
	}
	var uncertain error
	err = c.tryFor(timeout, policy, func(ctx context.Context) (err error) {
		began := time.Now()
		if err := c.greet(ctx); err != nil {
			return err
		}
		deadline, _ := ctx.Deadline()
		ctx, cancel := context.WithDeadline(c.ctx, deadline.Add(time.Since(began))) // HELLO does not count; see chooseServer.
		defer cancel()
		reply, err = c.client.Do(ctx, args...)
		if client.Uncertain(err) {
			uncertain = err
		}
		return err
	})
	if uncertain != nil && client.Unchanged(err) {
		err = uncertain
	}
	return reply, clientFailure(err)
}

// greet sends HELLO before a write; see libraryName. After REPLYTIME, a stopping server refuses the write.
// A server that does not reply counts as unreachable, because it has not got the write.
func (c *session) greet(ctx context.Context) error {
	if c.greeted {
		c.greeted = false
		return nil
	}
	replies, err := c.client.Pipeline(ctx, []string{"HELLO", "2", "REPLYTIME"})
	switch {
	case client.Uncertain(err):
		return &client.UnreachableError{Err: err}
	case err == nil && client.Unchanged(replies[0].Err()): // The write reports any other error.
		return replies[0].Err()
	}
	return err
}

// read pipelines read-only commands, and retries them until all succeed. An unknown outcome only
// means that the server is unavailable.
func (c *session) read(commands ...[]string) (replies []client.Reply, err error) {
	policy := client.Policy{Repeatable: true, Harmless: true}
	if len(c.options.Addrs) > 1 {
		policy.Attempt = c.timeout / 2 // leaves time for another server
	}
	err = c.try(policy, func(ctx context.Context) (err error) {
		replies, err = c.pipeline(ctx, commands...)
		return err
	})
	if client.Uncertain(err) {
		return nil, exit.With(exit.Unavailable, err)
	}
	return replies, clientFailure(err)
}

// pipeline sends commands once in RESP3, which distinguishes a hash from a list. An error reply is an
// error.
func (c *session) pipeline(ctx context.Context, commands ...[]string) ([]client.Reply, error) {
	if _, err := c.client.Do(ctx, "HELLO", "3"); err != nil {
		return nil, err
	}
	replies, err := c.client.Pipeline(ctx, commands...)
	for i := range replies {
		err = cmp.Or(err, replies[i].Err())
	}
	return replies, err
}

// page reads a reply that consists of a position and a list of entries.
func (c *session) page(command ...string) (next client.Reply, entries []client.Reply, err error) {
	replies, err := c.read(command)
	if err != nil {
		return next, nil, err
	}
	if len(replies[0].Parts) != 2 {
		return next, nil, fmt.Errorf("malformed reply to %s", command[0])
	}
	return replies[0].Parts[0], replies[0].Parts[1].Parts, nil
}

// hintTLS adds a hint if the server closed a plaintext connection without replying.
func hintTLS(o *client.Options, err error) error {
	broken := (*client.BrokenError)(nil)
	if o.TLS == nil && errors.As(err, &broken) && errors.Is(err, io.EOF) {
		return fmt.Errorf("%w (if the server requires TLS, use --tls or --tls-ca)", err)
	}
	return err
}

// clientFailure attaches the exit code to a client error.
func clientFailure(err error) error {
	server := (*client.ServerError)(nil)
	switch {
	case err == nil:
		return nil
	case client.Unchanged(err):
		return exit.With(exit.Unavailable, err)
	case client.Uncertain(err):
		return exit.With(exit.Uncertain, err)
	case errors.As(err, &server) && slices.Contains([]string{"NOAUTH", "WRONGPASS", "NOPERM"}, server.Prefix()):
		return exit.With(exit.NoPermission, err)
	case errors.As(err, &server) && server.Prefix() == "MOVED":
		return exit.With(exit.Refused, fmt.Errorf("this is the cluster port; set --addr to the server's listen address (%w)", err))
	case errors.As(err, &server):
		return exit.With(exit.Refused, err)
	}
	return err
}
