package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/op"
)

const backupDescription = `Writes a compressed backup of the cluster to a new FILE on this machine, and prints its ID. The file
appears only when it is complete. With FILE -, the backup goes to standard output and the ID to
standard error.

Exit codes: 1 the file cannot be written; 64 invalid command line; 65 rejected by the server; 69 the
server is unreachable; 74 the file is complete, but --since may not accept its ID; 77 permission denied.`

// partTimeout bounds the wait for one part of a backup. The server retries a read for a minute.
const partTimeout = 2 * time.Minute

func (p program) backupCommand() *cli.Command {
	flags := append([]cli.Flag{
		&cli.StringFlag{Name: "since", Usage: "make an incremental backup of the changes after the backup with this `ID`", DefaultText: "a full backup"},
		timeoutFlag(),
	}, clientFlags()...)
	command := clientCommand("backup", "FILE", "write a backup of the cluster to this machine, or verify backups", flags, counted(1, 1, p.backup))
	command.Description = backupDescription
	command.Subcommands = []*cli.Command{p.verifyCommand()}
	return command
}

func (p program) backup(c *cli.Context, args []string) error {
	open := []string{"BACKUP", "OPEN"}
	if c.IsSet("since") {
		if id, err := strconv.ParseUint(c.String("since"), 10, 63); err != nil || id == 0 {
			return usage(fmt.Errorf("--since: %q is not a backup ID; use the number that kahuna backup printed, or see BACKUP LIST", c.String("since")))
		}
		open = append(open, "SINCE", c.String("since"))
	}
	path := args[0]
	if err := p.checkBackupPath(path); err != nil {
		return usage(err)
	}
	o, err := p.clientOptions(c)
	if err != nil {
		return err
	}
	ctx, release := untilSignal(c.Context, zerolog.Nop(), p.exit)
	defer release()
	d := download{client: client.New(o), log: p.log, began: time.Now()}
	defer d.client.Close()
	receive := func(w io.Writer) error {
		if err := d.open(ctx, open, c.Duration("timeout")); err != nil {
			return backupFailure(ctx, hintTLS(&o, err))
		}
		return d.copyTo(ctx, w)
	}
	if path == "-" {
		if err := receive(p.out); err != nil {
			return err
		}
		return d.commit(ctx, "standard output", p.log)
	}
	if err := target.WriteFile(path, rand.Text(), receive); err != nil {
		return err
	}
	path, _ = filepath.Abs(path)
	return d.commit(ctx, path, p.out)
}

func (p program) checkBackupPath(path string) error {
	out, isFile := p.out.(*os.File)
	switch {
	case path == "":
		return errors.New("FILE is empty; name a new file, or - for standard output")
	case path == "-" && isFile && isatty.IsTerminal(out.Fd()):
		return errors.New("standard output is a terminal; redirect it, or name a file")
	case target.IsURL(path):
		return errors.New("FILE must be a local path; for S3, set backup-target on the servers and send BACKUP NOW")
	case slices.Contains([]string{"help", "list", "now", "status"}, path):
		return fmt.Errorf("kahuna backup has no subcommand %q; the server has BACKUP %s, and ./%[1]s names a file", path, strings.ToUpper(path))
	}
	return nil
}

// download reads one backup from a server.
type download struct {
	client *client.Client
	log    io.Writer
	began  time.Time
	id     int64
	bytes  int64
}

func (d *download) open(ctx context.Context, command []string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return d.client.Try(ctx, client.Policy{Repeatable: true, Harmless: true, Unreachable: unreachableTimeout}, func(ctx context.Context) error {
		reply, err := d.client.Do(ctx, command...)
		if d.id = reply.Int; err != nil && strings.Contains(err.Error(), "unknown subcommand") {
			return fmt.Errorf("the server is too old to stream a backup; upgrade it, or use BACKUP TO (%w)", err)
		}
		return err
	})
}

func (d *download) do(ctx context.Context, args ...string) (client.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	return d.client.Do(ctx, args...)
}

func (d *download) copyTo(ctx context.Context, w io.Writer) error {
	for due := everySecond(); ; {
		part, err := d.do(ctx, "BACKUP", "READ")
		if err != nil || part.Nil() {
			return backupFailure(ctx, err)
		}
		if _, err := io.WriteString(w, part.Text); err != nil {
			return err
		}
		if d.bytes += int64(len(part.Text)); due() {
			fmt.Fprintf(d.log, "backing up: %s\n", d.progress())
		}
	}
}

func (d *download) progress() string {
	return fmt.Sprintf("%s in %.1f s", formatBytes(d.bytes), time.Since(d.began).Seconds())
}

// commit records the stored backup at the server and prints its ID to out.
func (d *download) commit(ctx context.Context, path string, out io.Writer) error {
	fmt.Fprintf(d.log, "backed up the state at %s to %s: %s\n", archive.FormatTime(op.Timestamp(d.id)), text.Escape(path), d.progress())
	if _, err := d.do(ctx, "BACKUP", "COMMIT", path); err != nil {
		return exit.With(exit.Uncertain, fmt.Errorf("backup %d is complete, but the cluster may not have recorded it as a base for --since: %w", d.id, err))
	}
	_, err := fmt.Fprintln(out, d.id)
	return err
}

// backupFailure attaches the exit code to an error that has ended a backup before it was complete.
func backupFailure(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return errors.New("the backup was interrupted")
	case client.Uncertain(err):
		return exit.With(exit.Unavailable, fmt.Errorf("the backup is incomplete; start it again: %w", err))
	}
	return clientFailure(err)
}

// everySecond returns a function that reports true at most once a second, for progress lines.
func everySecond() func() bool {
	last := time.Now()
	return func() bool {
		if time.Since(last) < time.Second {
			return false
		}
		last = time.Now()
		return true
	}
}

func formatBytes(n int64) string {
	if n < 1<<20 {
		return fmt.Sprint(n, " bytes")
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}
