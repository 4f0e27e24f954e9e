package commands

import (
	"context"
	"errors"
	"io"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// Backups creates and lists backups. *backup.Scheduler implements it.
type Backups interface {
	Save(ctx context.Context, path string, since op.Timestamp) (backup.Info, error)
	Open(ctx context.Context, client string, since op.Timestamp) (backup.Stream, error)
	RunNow(ctx context.Context, full bool) error
	List(ctx context.Context) ([]backup.Info, error)
	Status(ctx context.Context) (backup.Status, error)
}

const errNoBackupOpen = resp.Error("ERR this connection has no open backup; start one with BACKUP OPEN, or use kahuna backup FILE")

func backupRow() Command {
	return operatorRow("backup",
		"Create and list consistent backups of all keys, locks, leases, sequences and users. "+
			"Use kahuna restore to create a cluster from one.", []Command{
			{Name: "to", Arity: -3, Audit: auditArgs, Syntax: "path [SINCE id]", Complexity: linear("names"), parse: parseBackupTo,
				Summary: "Write a backup to a new file on this node. Returns the backup ID once the file is on disk. With SINCE, " +
					"include only the changes after that backup."},
			{Name: "list", Arity: 2, Complexity: linear("backups"), parse: parseBackupList,
				Summary: "List recent backups with their id, since, state, node, path, names and bytes. A backup running on this " +
					"node comes last and shows its progress."},
			{Name: "status", Arity: 2, Complexity: linear("backups"), parse: parseBackupStatus,
				Summary: "Show the backup target, its schedules, the last success and error, the next run and the newest backups."},
			{Name: "now", Arity: -2, Audit: auditArgs, Syntax: "[FULL]", Complexity: "O(1)", parse: parseBackupNow,
				Summary: "Check the backup target and start a backup to it. Returns before the backup is complete; see BACKUP STATUS."},
			{Name: "open", Arity: -2, Audit: auditArgs, Syntax: "[SINCE id]", Complexity: "O(1)", parse: parseBackupOpen,
				Summary: "Start a backup that this connection reads with BACKUP READ, as kahuna backup does. Returns its ID."},
			{Name: "read", Arity: 2, Complexity: "O(1)", parse: parseBackupRead,
				Summary: "Return the next part of the open backup's file, which may be empty, or nil at its end."},
			{Name: "commit", Arity: 3, Audit: auditArgs, Syntax: "path", Complexity: linear("backups"), parse: parseBackupCommit,
				Summary: "Record that the open backup is stored at the client under a path, so that SINCE accepts its ID."},
			{Name: "help", Arity: 2, Summary: helpSummary, parse: parseHelp},
		})
}

// backupBase consumes an optional SINCE and the end of the arguments.
func (p *parser) backupBase() (since op.Timestamp) {
	if p.is("SINCE") {
		if since = op.Timestamp(max(p.int(), 0)); since == 0 {
			p.fail("ERR SINCE requires a backup ID; see BACKUP LIST")
		}
	}
	p.end()
	return since
}

func parseBackupTo(p *parser) request {
	path := string(p.next())
	if path == "" {
		p.fail("ERR the backup path must not be empty")
	}
	since := p.backupBase()
	return request{run: func(ctx context.Context, c *call) error {
		done, err := c.s.h.backups.Save(ctx, path, since)
		if err == nil {
			c.w.Uint(uint64(done.ID))
		}
		return err
	}}
}

func parseBackupOpen(p *parser) request {
	since := p.backupBase()
	return request{run: func(ctx context.Context, c *call) (err error) {
		c.s.closeBackup()
		if c.s.backup, err = c.s.h.backups.Open(ctx, "client "+c.s.conn.Remote, since); err == nil {
			c.w.Uint(uint64(c.s.backup.ID()))
		}
		return err
	}}
}

func parseBackupRead(p *parser) request {
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		if c.s.backup == nil {
			return errNoBackupOpen
		}
		switch part, err := c.s.backup.Next(ctx); {
		case errors.Is(err, io.EOF):
			c.w.Null()
		case err != nil:
			c.s.closeBackup()
			return err
		default:
			c.w.Bulk(part)
		}
		return nil
	}}
}

// backupPathBytesMax limits the path that a client records in the catalog.
const backupPathBytesMax = 4096

func parseBackupCommit(p *parser) request {
	path := string(p.next())
	if len(path) > backupPathBytesMax {
		p.fail("ERR " + tooLarge("path", backupPathBytesMax))
	}
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		if c.s.backup == nil {
			return errNoBackupOpen
		}
		defer c.s.closeBackup()
		return c.replyOKUnless(c.s.backup.Commit(ctx, path))
	}}
}

// closeBackup ends the backup that the connection is reading, if any.
func (s *Session) closeBackup() {
	if s.backup != nil {
		s.backup.Close()
		s.backup = nil
	}
}

func parseBackupNow(p *parser) request {
	full := p.is("FULL")
	p.end()
	return request{run: func(ctx context.Context, c *call) error { return c.replyOKUnless(c.s.h.backups.RunNow(ctx, full)) }}
}

func parseBackupList(p *parser) request {
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		all, err := c.s.h.backups.List(ctx)
		if err == nil {
			c.writeBackups(all)
		}
		return err
	}}
}

func (c *call) writeBackups(all []backup.Info) {
	c.w.Array(len(all))
	for _, b := range all {
		state := "complete"
		if b.Running {
			state = "running"
		}
		c.writeMap([]mapEntry{{"id", uint64(b.ID)}, {"since", uint64(b.Since)}, {"state", state}, {"node", b.Node}, {"path", b.Path},
			{"names", uint64(b.Names)}, {"bytes", uint64(b.Bytes)}})
	}
}

func parseBackupStatus(p *parser) request {
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		s, err := c.s.h.backups.Status(ctx)
		if err != nil {
			return err
		}
		digit := map[bool]int{true: 1}
		entries := []mapEntry{
			{"target", s.Target}, {"encrypted", digit[s.Encrypted]},
			{"full-schedule", s.FullSchedule}, {"incremental-schedule", s.IncrementalSchedule},
			{"last-success-ms", s.LastSuccessMilli}, {"last-success-id", uint64(s.LastSuccessID)},
			{"last-error", s.LastError}, {"last-error-ms", s.LastErrorMilli},
			{"running", digit[s.Running]}, {"running-node", s.RunningNode},
			{"next-run-ms", s.NextRunMilli}, {"next-run-kind", s.NextRunKind},
		}
		c.w.Map(len(entries) + 1)
		writeEntries(c.w, entries)
		c.w.BulkString("recent")
		c.writeBackups(s.Recent)
		return nil
	}}
}
