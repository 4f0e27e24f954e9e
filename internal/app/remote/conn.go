// Package remote is the connection on which a subcommand sends requests to Kahuna, and retries them.
package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"time"

	"kahuna/client"
)

// UnreachableTimeout is how long a request waits for a server that refuses connections, for example
// during a restart. It is short, because the usual cause is a wrong address.
const UnreachableTimeout = 3 * time.Second

// VersionAdvice completes the error for a server that lacks a command, an option or a field.
const VersionAdvice = "this command needs a Kahuna server of 1.10.0 or later"

// Server says how to reach the cluster.
type Server struct {
	Options client.Options
	// Timeout limits one request, with its retries.
	Timeout time.Duration
}

// Conn connects on first use, and moves to the next server after a failure. It is not safe for concurrent use.
type Conn struct {
	Server
	Client *client.Client
	// ready is set if the connection uses RESP3 and has no open transaction.
	ready bool
}

// New returns a Conn that is not connected yet.
func New(s Server) *Conn { return &Conn{Server: s, Client: client.New(s.Options)} }

// Close closes the connection. The next request opens another.
func (c *Conn) Close() {
	c.Client.Close()
	c.ready = false
}

// Try calls attempt until it succeeds, the policy forbids another call, or timeout expires. attempt chooses the protocol.
func (c *Conn) Try(ctx context.Context, timeout time.Duration, p client.Policy, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	p.Unreachable = cmp.Or(p.Unreachable, UnreachableTimeout)
	c.ready = false
	return c.HintTLS(c.Client.Try(ctx, p, attempt))
}

// TryRESP3 is Try on a connection in RESP3, which distinguishes the types of collections. After an error it closes the
// connection, so that the server rolls back what attempt has left open.
func (c *Conn) TryRESP3(ctx context.Context, timeout time.Duration, p client.Policy, attempt func(context.Context) error) error {
	ready := c.ready
	err := c.Try(ctx, timeout, p, func(ctx context.Context) error {
		if !ready {
			if _, err := c.Client.Do(ctx, "HELLO", "3", "SETNAME", c.Options.ConnectionName()); err != nil {
				return err
			}
		}
		ready = false // A retry has a new connection.
		return attempt(ctx)
	})
	c.ready = err == nil
	if err != nil {
		c.Close()
	}
	return err
}

// Repeat is TryRESP3 for an attempt that may be repeated even if its outcome is unknown.
func (c *Conn) Repeat(ctx context.Context, attempt func(context.Context) error) error {
	p := client.Policy{Repeatable: true, Harmless: true}
	if len(c.Options.Addrs) > 1 {
		p.Attempt = c.Timeout / 2 // leaves time for another server
	}
	return c.TryRESP3(ctx, c.Timeout, p, attempt)
}

// Send sends commands once. An error reply is an error.
func (c *Conn) Send(ctx context.Context, commands ...[]string) ([]client.Reply, error) {
	replies, err := c.Client.Pipeline(ctx, commands...)
	for i := range replies {
		err = cmp.Or(err, replies[i].Err())
	}
	return replies, err
}

// Read repeats Send until all commands succeed.
func (c *Conn) Read(ctx context.Context, commands ...[]string) (replies []client.Reply, err error) {
	err = c.Repeat(ctx, func(ctx context.Context) (err error) {
		replies, err = c.Send(ctx, commands...)
		return err
	})
	return replies, err
}

// Do is Read for one command.
func (c *Conn) Do(ctx context.Context, command ...string) (client.Reply, error) {
	replies, err := c.Read(ctx, command)
	if err != nil {
		return client.Reply{}, err
	}
	return replies[0], nil
}

// Page is Do for a command that returns a position and a list.
func (c *Conn) Page(ctx context.Context, command ...string) (next client.Reply, entries []client.Reply, err error) {
	reply, err := c.Do(ctx, command...)
	if err != nil {
		return next, nil, err
	}
	if len(reply.Parts) != 2 {
		return next, nil, Malformed(command[0])
	}
	return reply.Parts[0], reply.Parts[1].Parts, nil
}

// HintTLS adds a hint if the server has closed a plaintext connection without a reply.
func (s Server) HintTLS(err error) error {
	if _, broken := errors.AsType[*client.BrokenError](err); broken && s.Options.TLS == nil && errors.Is(err, io.EOF) {
		return fmt.Errorf("%w (if the server requires TLS, use --tls or --tls-ca)", err)
	}
	return err
}

// Malformed returns the error for a reply that lacks the form of its command.
func Malformed(command string) error { return fmt.Errorf("malformed reply to %s", command) }

// HasPrefix reports whether err is an error reply with one of the prefixes.
func HasPrefix(err error, prefixes ...string) bool {
	reply, replied := errors.AsType[*client.ServerError](err)
	return replied && slices.Contains(prefixes, reply.Prefix())
}

// sizeError matches the words by which docs/reference/errors.md identifies a refusal for a size.
var sizeError = regexp.MustCompile(`too large|\(limit \d+ bytes\)`)

// TooLarge reports whether the server has refused a request or its reply for its size, so that a smaller one may succeed.
func TooLarge(err error) bool {
	return HasPrefix(err, "ERR") && sizeError.MatchString(err.Error())
}
