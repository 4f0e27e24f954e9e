package commands

import (
	"context"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/op"
)

// Backups makes backups and lists them. *backup.Saver is it.
type Backups interface {
	Save(ctx context.Context, path string, since op.Timestamp) (backup.Info, error)
	List(ctx context.Context) ([]backup.Info, error)
}

func backupRow() Command {
	return operatorRow("backup", "Backups of all keys, locks, sequences and users, as they are at one moment. kahuna restore makes a cluster of them.", []Command{
		{Name: "to", Arity: -3, Syntax: "path [SINCE id]", Complexity: "O(N) where N is the number of names", parse: parseBackupTo,
			Summary: "Writes a backup to a new file of this node, and answers its id when it is on disk. SINCE: only what was written after an earlier one."},
		{Name: "list", Arity: 2, Complexity: "O(N) where N is the number of backups", parse: parseBackupList,
			Summary: "The latest backups: a map each of id, since, state, node, path, names and bytes. One that this node is making is the last, and shows how far it is."},
		{Name: "help", Arity: 2, Summary: "The subcommands.", parse: parseHelp("backup")},
	})
}

func parseBackupTo(p *parser) request {
	path, since := string(p.next()), op.Timestamp(0)
	if path == "" {
		p.fail("ERR the path is empty")
	}
	if p.is("SINCE") {
		if since = op.Timestamp(max(p.int(), 0)); since == 0 {
			p.fail("ERR SINCE takes the id of a backup; see BACKUP LIST")
		}
	}
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		done, err := c.s.h.backups.Save(ctx, path, since)
		if err == nil {
			c.w.Uint(uint64(done.ID))
		}
		return err
	}}
}

func parseBackupList(p *parser) request {
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		all, err := c.s.h.backups.List(ctx)
		if err != nil {
			return err
		}
		c.w.Array(len(all))
		for _, b := range all {
			state := "complete"
			if b.Running {
				state = "running"
			}
			c.details([]detail{{"id", uint64(b.ID)}, {"since", uint64(b.Since)}, {"state", state}, {"node", b.Node}, {"path", b.Path},
				{"names", uint64(b.Names)}, {"bytes", uint64(b.Bytes)}})
		}
		return nil
	}}
}
