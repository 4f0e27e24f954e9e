package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/remote"
)

// session is an invocation with a client, which connects on first use.
type session struct {
	*invocation
	// Conn.Timeout is --timeout, less what chooseServer has used.
	*remote.Conn
	// greeted is set if the HELLO of chooseServer serves for the next write.
	greeted bool
}

func newSession(c *invocation, o client.Options) *session {
	return &session{invocation: c, Conn: remote.New(remote.Server{Options: o, Timeout: c.Duration("timeout")})}
}

// newDataSession is newSession for a subcommand that any node may serve.
func newDataSession(c *invocation, o client.Options) *session {
	return newSession(c, withNodeAddresses(c.ctx, o, net.DefaultResolver.LookupHost))
}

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
		defer s.Close()
		return fn(s)
	}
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
func (c *session) write(repeatable bool, args ...string) (client.Reply, error) {
	return c.writeWith(c.Timeout, repeatable, func(ctx context.Context) (client.Reply, error) { return c.Client.Do(ctx, args...) })
}

// errNoMulti marks the refusal of MULTI itself, before any of its commands was sent.
var errNoMulti = errors.New("this user may not run MULTI")

// writeAtomically is write for the commands of a transaction, which get extra time and are not repeatable. It returns their replies.
func (c *session) writeAtomically(commands [][]string, extra time.Duration) ([]client.Reply, error) {
	if len(commands) == 1 {
		reply, err := c.write(false, commands[0]...)
		return []client.Reply{reply}, err
	}
	reply, err := c.writeWith(c.Timeout+extra, false, func(ctx context.Context) (client.Reply, error) {
		_, err := c.Client.Do(ctx, "MULTI") // The commands must not follow a refused MULTI.
		if remote.HasPrefix(err, "NOPERM") {
			err = fmt.Errorf("%w: %w", errNoMulti, err)
		}
		if err != nil {
			return client.Reply{}, err
		}
		replies, err := c.Send(ctx, append(slices.Clip(commands), []string{"EXEC"})...)
		if err != nil {
			return client.Reply{}, err
		}
		return replies[len(commands)], nil
	})
	for i := range reply.Parts {
		err = cmp.Or(err, clientFailure(reply.Parts[i].Err()))
	}
	return reply.Parts, err
}

// exchange sends one or more commands, and returns the reply that decides.
type exchange func(context.Context) (client.Reply, error)

// writeWith is write for any exchange.
func (c *session) writeWith(timeout time.Duration, repeatable bool, send exchange) (reply client.Reply, err error) {
	policy := client.Policy{Repeatable: repeatable, Attempt: timeout}
	if len(c.Options.Addrs) > 1 && !repeatable {
		// The write can still find its node cut off. CLUSTERDOWN takes just over half of the default timeout, and Try
		// begins no attempt that has less time than the previous one took. So a retry may end a little later.
		timeout += min(timeout/10, time.Second)
	}
	var uncertain error
	err = c.Try(c.ctx, timeout, policy, func(ctx context.Context) (err error) {
		began := time.Now()
		if err := c.greet(ctx); err != nil {
			return err
		}
		deadline, _ := ctx.Deadline()
		ctx, cancel := context.WithDeadline(c.ctx, deadline.Add(time.Since(began))) // HELLO does not count; see chooseServer.
		defer cancel()
		reply, err = send(ctx)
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

// greet sends HELLO with REPLYTIME before a write, which a stopping server then refuses instead of leaving it in doubt.
// A server that does not reply counts as unreachable, because it has not got the write.
func (c *session) greet(ctx context.Context) error {
	if c.greeted {
		c.greeted = false
		return nil
	}
	replies, err := c.Client.Pipeline(ctx, greeting(c.Options))
	switch {
	case client.Uncertain(err):
		return &client.UnreachableError{Err: err}
	case err == nil && client.Unchanged(replies[0].Err()): // The write reports any other error.
		return replies[0].Err()
	}
	return err
}

// read pipelines read-only commands, and retries them until all succeed.
func (c *session) read(commands ...[]string) ([]client.Reply, error) {
	replies, err := c.Read(c.ctx, commands...)
	return replies, readFailure(err)
}

// page reads a reply that consists of a position and a list of entries.
func (c *session) page(command ...string) (next client.Reply, entries []client.Reply, err error) {
	next, entries, err = c.Page(c.ctx, command...)
	return next, entries, readFailure(err)
}

// readFailure is clientFailure for a read, whose unknown outcome only means that the server is unavailable.
func readFailure(err error) error {
	if client.Uncertain(err) {
		return exit.With(exit.Unavailable, err)
	}
	return clientFailure(err)
}

// clientFailure attaches the exit code to a client error.
func clientFailure(err error) error {
	_, replied := errors.AsType[*client.ServerError](err)
	switch {
	case err == nil:
		return nil
	case client.Unchanged(err):
		return exit.With(exit.Unavailable, err)
	case client.Uncertain(err):
		return exit.With(exit.Uncertain, err)
	case remote.HasPrefix(err, "NOAUTH", "WRONGPASS", "NOPERM"):
		return exit.With(exit.NoPermission, err)
	case remote.HasPrefix(err, "MOVED"):
		return exit.With(exit.Refused, fmt.Errorf("this is the cluster port; set --addr to the server's listen address (%w)", err))
	case replied:
		return exit.With(exit.Refused, err)
	}
	return err
}

// hintVersion names the oldest supported release if the server has not understood a request that the subcommand has built.
func (c *invocation) hintVersion(err error) error {
	refusal, replied := errors.AsType[*client.ServerError](err)
	builtRequest := c.Command.Name != "cli" && c.Command.Name != "import"
	if replied && builtRequest && refusal.Text == "ERR syntax error" {
		return fmt.Errorf("%w (%s)", err, remote.VersionAdvice)
	}
	return err
}
