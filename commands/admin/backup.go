package admin

import (
	"context"
	"errors"
	"io"
	"math"

	"kahuna/commands/command"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

const errNoBackupOpen = resp.Error("ERR this connection has no open backup; start one with BACKUP OPEN, or use kahuna backup FILE")

func backupRow() command.Row {
	return operatorRow("backup",
		"Create and list consistent backups of all keys, locks, leases, sequences and users. "+
			"Use kahuna restore to create a cluster from one.", []command.Row{
			{Name: "to", Arity: -3, Audit: command.AuditArgs, Syntax: "path [SINCE id]", Complexity: command.Linear("names"), Parse: parseBackupTo,
				Summary: "Write a backup to a new file on this node. Returns the backup ID once the file is on disk. With SINCE, " +
					"include only the changes after that backup."},
			{Name: "list", Arity: 2, Complexity: command.Linear("backups"), Parse: parseBackupList,
				Summary: "List recent backups with their id, since, state, node, path, names and bytes. A backup running on this " +
					"node comes last and shows its progress."},
			{Name: "status", Arity: 2, Complexity: command.Linear("backups"), Parse: parseBackupStatus,
				Summary: "Show the backup target, its schedules, the last success and error, the next run and the newest backups."},
			{Name: "now", Arity: -2, Audit: command.AuditArgs, Syntax: "[FULL]", Complexity: "O(1)", Parse: parseBackupNow,
				Summary: "Check the backup target and start a backup to it. Returns before the backup is complete; see BACKUP STATUS."},
			{Name: "open", Arity: -2, Audit: command.AuditArgs, Syntax: "[SINCE id]", Complexity: "O(1)", Parse: parseBackupOpen,
				Summary: "Start a backup that this connection reads with BACKUP READ, as kahuna backup does. Returns its ID."},
			{Name: "read", Arity: 2, Complexity: "O(1)", Parse: parseBackupRead,
				Summary: "Return the next part of the open backup's file, which may be empty, or nil at its end."},
			{Name: "commit", Arity: 3, Audit: command.AuditArgs, Syntax: "path", Complexity: command.Linear("backups"), Parse: parseBackupCommit,
				Summary: "Record that the open backup is stored at the client under a path, so that SINCE accepts its ID."},
			{Name: "help", Arity: 2, Summary: command.HelpSummary, Parse: command.ParseHelp},
		})
}

// backupBase consumes an optional SINCE and the end of the arguments.
func backupBase(p *command.Parser) (since op.Timestamp) {
	if p.Is("SINCE") {
		since = op.Timestamp(p.Between(1, math.MaxInt64, "ERR SINCE requires a backup ID; see BACKUP LIST"))
	}
	p.End()
	return since
}

func parseBackupTo(p *command.Parser) command.Request {
	path := string(p.Next())
	if path == "" {
		p.Fail("ERR the backup path must not be empty")
	}
	since := backupBase(p)
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		done, err := c.Backups.Save(ctx, path, since)
		return c.ReplyUnless(done.ID, err)
	}}
}

func parseBackupOpen(p *command.Parser) command.Request {
	since := backupBase(p)
	return command.Request{Run: func(ctx context.Context, c *command.Call) (err error) {
		c.CloseBackup()
		c.Backup, err = c.Backups.Open(ctx, "client "+c.Conn.Remote, since)
		if err == nil {
			c.W.Uint(uint64(c.Backup.ID()))
		}
		return err
	}}
}

func parseBackupRead(p *command.Parser) command.Request {
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		if c.Backup == nil {
			return errNoBackupOpen
		}
		switch part, err := c.Backup.Next(ctx); {
		case errors.Is(err, io.EOF):
			c.W.Null()
		case err != nil:
			c.CloseBackup()
			return err
		default:
			c.W.Bulk(part)
		}
		return nil
	}}
}

// backupPathBytesMax limits the path that a client records in the catalog.
const backupPathBytesMax = 4096

func parseBackupCommit(p *command.Parser) command.Request {
	path := string(p.Bounded("path", backupPathBytesMax))
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		if c.Backup == nil {
			return errNoBackupOpen
		}
		defer c.CloseBackup()
		return c.ReplyOKUnless(c.Backup.Commit(ctx, path))
	}}
}

func parseBackupNow(p *command.Parser) command.Request {
	full := p.Is("FULL")
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error { return c.ReplyOKUnless(c.Backups.RunNow(ctx, full)) }}
}

func parseBackupList(p *command.Parser) command.Request {
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		all, err := c.Backups.List(ctx)
		return c.ReplyUnless(command.ArrayOf(all, describeBackup), err)
	}}
}

func describeBackup(b backup.Info) any {
	state := "complete"
	if b.Running {
		state = "running"
	}
	return command.Map{{"id", b.ID}, {"since", b.Since}, {"state", state}, {"node", b.Node}, {"path", b.Path},
		{"names", b.Names}, {"bytes", b.Bytes}}
}

func parseBackupStatus(p *command.Parser) command.Request {
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		s, err := c.Backups.Status(ctx)
		status := command.Map{
			{"target", s.Target}, {"encrypted", s.Encrypted},
			{"full-schedule", s.FullSchedule}, {"incremental-schedule", s.IncrementalSchedule},
			{"last-success-ms", s.LastSuccessMilli}, {"last-success-id", uint64(s.LastSuccessID)},
			{"last-error", s.LastError}, {"last-error-ms", s.LastErrorMilli},
			{"running", s.Running}, {"running-node", s.RunningNode},
			{"next-run-ms", s.NextRunMilli}, {"next-run-kind", s.NextRunKind},
			{"recent", command.ArrayOf(s.Recent, describeBackup)},
		}
		return c.ReplyUnless(status, err)
	}}
}
