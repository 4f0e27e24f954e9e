// Package kvcopy copies keys between a server and the files of package kvfile, for kahuna kv export and kahuna kv import.
package kvcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/client"
)

// unreachableTimeout is how long a request waits for a server that refuses connections.
const unreachableTimeout = 3 * time.Second

// transactionTimeoutMax is the longest TIMEOUT of BEGIN.
const transactionTimeoutMax = 5 * time.Minute

// Server says how to reach the cluster.
type Server struct {
	Options client.Options
	// Timeout limits one page or batch, with its retries.
	Timeout time.Duration
}

// conn is a connection in RESP3, which distinguishes the types of collections.
type conn struct {
	Server
	client *client.Client
	// ready is set if the connection has sent HELLO and has no open transaction.
	ready bool
}

func newConn(s Server) *conn { return &conn{Server: s, client: client.New(s.Options)} }

func (c *conn) close() { c.client.Close() }

// try calls attempt again after a temporary error, and after one with an unknown outcome.
func (c *conn) try(ctx context.Context, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	policy := client.Policy{Repeatable: true, Harmless: true, Unreachable: unreachableTimeout}
	if len(c.Options.Addrs) > 1 {
		policy.Attempt = c.Timeout / 2 // leaves time for another server
	}
	return c.client.Try(ctx, policy, func(ctx context.Context) error {
		if !c.ready {
			c.close() // The server rolls back what the failed attempt has left open.
			if _, err := c.client.Do(ctx, "HELLO", "3"); err != nil {
				return err
			}
		}
		err := attempt(ctx)
		c.ready = err == nil
		return err
	})
}

// send sends commands once. An error reply is an error.
func (c *conn) send(ctx context.Context, commands ...[]string) ([]client.Reply, error) {
	replies, err := c.client.Pipeline(ctx, commands...)
	for i := range replies {
		err = cmp.Or(err, replies[i].Err())
	}
	return replies, err
}

// do sends a command that may be repeated.
func (c *conn) do(ctx context.Context, command ...string) (reply client.Reply, err error) {
	err = c.try(ctx, func(ctx context.Context) (err error) {
		reply, err = c.client.Do(ctx, command...)
		return err
	})
	return reply, err
}

// page is do for a command that returns a position and a list.
func (c *conn) page(ctx context.Context, command ...string) (next client.Reply, entries []client.Reply, err error) {
	reply, err := c.do(ctx, command...)
	if err != nil {
		return next, nil, err
	}
	if len(reply.Parts) != 2 {
		return next, nil, malformed(command[0])
	}
	return reply.Parts[0], reply.Parts[1].Parts, nil
}

// begin returns the command that starts a transaction.
func (c *conn) begin(options ...string) []string {
	timeout := min(max(c.Timeout, time.Millisecond), transactionTimeoutMax)
	return append(append([]string{"BEGIN"}, options...), "TIMEOUT", fmt.Sprint(timeout.Milliseconds()))
}

func malformed(command string) error { return fmt.Errorf("malformed reply to %s", command) }

// hasPrefix reports whether err is an error reply with a prefix.
func hasPrefix(err error, prefix string) bool {
	reply, ok := errors.AsType[*client.ServerError](err)
	return ok && reply.Prefix() == prefix
}

// mayBeTooLarge reports whether a smaller request may succeed. The limits on sizes have no prefix of their own.
func mayBeTooLarge(err error) bool {
	return hasPrefix(err, "ERR") && !errors.Is(err, client.ErrCollected)
}
