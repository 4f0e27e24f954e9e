package kvcopy

import (
	"context"

	"kahuna/client"
	"kahuna/internal/app/remote"
)

// pipeline is a list of commands, each of which belongs to an entry.
type pipeline struct {
	commands [][]string
	entries  []*entry
	cost     int
}

func (p *pipeline) add(e *entry, commands ...[]string) {
	for _, command := range commands {
		p.commands, p.entries = append(p.commands, command), append(p.entries, e)
		p.cost += commandCost(command)
	}
}

// send sends the commands once. The first error reply is the error, which names its entry.
func (p pipeline) send(ctx context.Context, c *remote.Conn) ([]client.Reply, error) {
	if len(p.commands) == 0 {
		return nil, nil
	}
	replies, err := c.Client.Pipeline(ctx, p.commands...)
	for i := range replies {
		if err := replies[i].Err(); err != nil {
			return nil, p.entries[i].explain(err)
		}
	}
	return replies, err
}

// read sends reads. Outside a transaction, it repeats them after a failure.
func (im *importer) read(ctx context.Context, p pipeline) (replies []client.Reply, err error) {
	if im.inTransaction {
		return p.send(ctx, im.conn)
	}
	err = im.conn.Repeat(ctx, func(ctx context.Context) (err error) {
		replies, err = p.send(ctx, im.conn)
		return err
	})
	return replies, err
}
