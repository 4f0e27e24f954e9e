package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/kvcopy"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/base/text"
	"kahuna/internal/op"
)

const kvExportHelp = `Writes keys of all types with their expiry times, and sequences, as sorted lines of JSON that kahuna kv import reads.
Keys on a lease are left out, and counted on standard error. The exit code is 1 if the history lacks the value of
a key, and the import of that file then fails too. --timeout applies to each request.`

func kvExportCommand() *cli.Command {
	command := callCommand("export", "[PREFIX]", "write the keys with a prefix to standard output, from one snapshot", 0, 1, kvExport,
		&cli.StringFlag{Name: "as-of", Usage: "read as of this time: " + config.TimeForms, DefaultText: "now"},
		&cli.StringFlag{Name: "deleted-by", Usage: "write only the keys that were deleted between --as-of and this time, each with its last value", DefaultText: "all keys"})
	return bulkCommand(command, kvExportHelp)
}

// bulkCommand adds help to a callCommand, and gives it a longer default timeout. One page can step over many deleted
// names, and one batch can rename a large collection.
func bulkCommand(command *cli.Command, help string) *cli.Command {
	command.Description = help + "\n\n" + command.Description
	for _, f := range command.Flags {
		if timeout, ok := f.(*cli.DurationFlag); ok && timeout.Name == "timeout" {
			timeout.Value = time.Minute
		}
	}
	return command
}

func kvExport(c *session) error {
	if c.IsSet("deleted-by") && !c.IsSet("as-of") {
		return usage(errors.New("--deleted-by needs --as-of, with a time before the deletion"))
	}
	err := c.chooseServerForMany()
	if err != nil {
		return err
	}
	o := kvcopy.ExportOptions{Server: c.Server, Prefix: strings.Join(c.args, "")}
	o.At, err = exportTime(c, "as-of", o.Prefix)
	if err != nil {
		return err
	}
	if c.IsSet("deleted-by") {
		o.DeletedBy, err = exportTime(c, "deleted-by", o.Prefix)
		if err != nil {
			return err
		}
		if o.DeletedBy < o.At {
			return usage(fmt.Errorf("--deleted-by %s is before --as-of %s; swap them", c.String("deleted-by"), c.String("as-of")))
		}
	}
	progress := newProgressLine(c.log)
	if text.IsTerminal(c.out) {
		progress = progressLine{} // It would overwrite the output.
	}
	o.Progress = func(written int) { progress.show("exported %d keys", written) }
	report, err := kvcopy.Export(c.ctx, o, c.out)
	progress.clear()
	if err != nil {
		return explainExport(err)
	}
	exported := text.Count(report.Written, "key")
	if report.Sequences > 0 {
		exported = text.Count(report.Sequences, "sequence") + ", and " + exported
	}
	fmt.Fprintf(c.log, "exported %s as of timestamp %d\n", exported, o.At)
	c.logTally("left out %s on a lease", "key", report.Leased)
	c.logTally("left out %s with NOREV, whose old value the history does not keep", "key", report.Lost)
	c.logTally("wrote the last value of %s that had several deletions", "key", report.DeletedAgain)
	if report.Missing > 0 {
		return exit.With(exit.No, fmt.Errorf("the export lacks %s", text.Count(report.Missing, "key")))
	}
	return nil
}

// exportTime returns the timestamp of a flag, once the server has accepted the time as it was typed.
func exportTime(c *session, flag, prefix string) (op.Timestamp, error) {
	at, err := fixedTime(c, flag)
	if err != nil {
		return 0, err
	}
	_, err = c.read([]string{"KEXISTS", prefix, "ASOF", at}) // A listing would step over all deleted names.
	if errors.Is(err, client.ErrCollected) {
		err = nil // That may concern only this key. Otherwise the export gets the same error.
	}
	return timestampOf(at), err
}

func explainExport(err error) error {
	code := exit.Code(clientFailure(err))
	if code == exit.Uncertain {
		code = exit.Unavailable // An export changes nothing.
	}
	advice := ""
	if errors.Is(err, client.ErrCollected) {
		advice = "\nchoose a later time; a user who may run SNAPSHOT keeps the history during the export"
	} else if strings.HasSuffix(err.Error(), "'begin' command") {
		advice = "\na stream or a collection above 4 MiB needs the permissions +begin +rollback"
	}
	return exit.With(code, fmt.Errorf("the export is incomplete: %w%s", err, advice))
}

// describeTally puts a count of nouns into format, and adds the first key.
func describeTally(format, noun string, t kvfile.Tally) string {
	return fmt.Sprintf(format+" (first: %.200q)", text.Count(t.Count, noun), t.First)
}

// logTally prints describeTally on standard error, unless the count is 0.
func (c *invocation) logTally(format, noun string, t kvfile.Tally) {
	if t.Count > 0 {
		fmt.Fprintln(c.log, describeTally(format, noun, t))
	}
}
