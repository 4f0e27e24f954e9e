package cli

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/exit"
)

// reader sends a series of read-only commands over one connection.
type reader struct {
	c *cli.Context
	o client.Options
	*client.Client
}

func (p program) newReader(c *cli.Context) (*reader, error) {
	o, err := p.clientOptions(c)
	return &reader{c, o, client.New(o)}, err
}

// read pipelines commands, and retries them until all succeed or --timeout expires.
func (r *reader) read(commands ...[]string) (replies []client.Reply, err error) {
	ctx, cancel := context.WithTimeout(r.c.Context, r.c.Duration("timeout"))
	defer cancel()
	commands = append([][]string{{"HELLO", "3"}}, commands...) // RESP3 distinguishes a hash from a list
	policy := client.Policy{Unreachable: unreachableTimeout, Repeatable: true, Harmless: true}
	if len(r.o.Addrs) > 1 {
		policy.Attempt = r.c.Duration("timeout") / 2 // leaves time for another server
	}
	err = r.Try(ctx, policy, func(ctx context.Context) (err error) {
		replies, err = r.Pipeline(ctx, commands...)
		for i := 0; err == nil && i < len(replies); i++ {
			err = replies[i].Err()
		}
		return err
	})
	switch err = hintTLS(&r.o, err); {
	case client.Uncertain(err):
		return nil, exit.With(exit.Unavailable, err)
	case err != nil:
		return nil, clientFailure(err)
	}
	return replies[1:], nil
}

// page reads a reply that consists of a position and a list of entries.
func (r *reader) page(command ...string) (next client.Reply, entries []client.Reply, err error) {
	replies, err := r.read(command)
	if err != nil {
		return next, nil, err
	}
	if len(replies[0].Parts) != 2 {
		return next, nil, fmt.Errorf("malformed reply to %s", command[0])
	}
	return replies[0].Parts[0], replies[0].Parts[1].Parts, nil
}
