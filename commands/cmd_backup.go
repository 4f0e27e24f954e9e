package commands

import (
	"context"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/op"
)

// Backups creates and lists backups. *backup.Saver implements it.
type Backups interface {
	Save(ctx context.Context, path string, since op.Timestamp) (backup.Info, error)
	List(ctx context.Context) ([]backup.Info, error)
}

func backupRow() Command {
	return operatorRow("backup",
		"Create and list consistent backups of all keys, locks, sequences and users. "+
			"Use kahuna restore to create a cluster from one.", []Command{
			{Name: "to", Arity: -3, Audit: auditArgs, Syntax: "path [SINCE id]", Complexity: linear("names"), parse: parseBackupTo,
				Summary: "Write a backup to a new file on this node. Returns the backup ID once the file is on disk. With SINCE, " +
					"include only the changes after that backup."},
			{Name: "list", Arity: 2, Complexity: linear("backups"), parse: parseBackupList,
				Summary: "List recent backups with their id, since, state, node, path, names and bytes. A backup running on this " +
					"node comes last and shows its progress."},
			{Name: "help", Arity: 2, Summary: helpSummary, parse: parseHelp},
		})
}

func parseBackupTo(p *parser) request {
	path, since := string(p.next()), op.Timestamp(0)
	if path == "" {
		p.fail("ERR the backup path must not be empty")
	}
	if p.is("SINCE") {
		if since = op.Timestamp(max(p.int(), 0)); since == 0 {
			p.fail("ERR SINCE requires a backup ID; see BACKUP LIST")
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
			c.writeMap([]mapEntry{{"id", uint64(b.ID)}, {"since", uint64(b.Since)}, {"state", state}, {"node", b.Node}, {"path", b.Path},
				{"names", uint64(b.Names)}, {"bytes", uint64(b.Bytes)}})
		}
		return nil
	}}
}
