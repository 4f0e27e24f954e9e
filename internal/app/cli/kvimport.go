package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/exit"
	"kahuna/internal/app/kvcopy"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/text"
)

const kvImportHelp = `FILE is the output of kahuna kv export, consul kv export or etcdctl get --prefix -w json, or - for standard input.
The command checks the whole file and the user's permissions, and then writes the keys that differ in one transaction.
If they exceed the size of a transaction, it says so and writes them in batches, unless --replace or --base is given.
It never lowers a sequence, and overwrites a key with a stream only with --replace.
With --replace, standard error names the deleted keys, and shows the command that restores them from the history.
After an error or an interruption, repeat the command. --timeout applies to each transaction.
The exit code is 65 for an invalid file, and 1 if the file lacks keys, or a stream or a key on a lease was not written.

EXAMPLES:
   kahuna kv import --replace config/ --diff config.jsonl                # review
   kahuna kv import --replace config/ --base applied.jsonl config.jsonl  # apply, unless a key was changed by hand`

// actions has the words of a dry run.
var actions = map[kvcopy.Outcome]string{kvcopy.Created: "create", kvcopy.Changed: "change", kvcopy.Deleted: "delete"}

func kvImportCommand(ifHeld cli.Flag) *cli.Command {
	command := callCommand("import", "FILE", "write the keys of an export from Kahuna, Consul or etcd", 1, 1, kvImport,
		&cli.StringFlag{Name: "replace", Usage: "also delete the keys under this `PREFIX` that the file lacks, except those on a lease"},
		&cli.StringFlag{Name: "base", Usage: "change nothing and exit with 1 if a key or sequence to write or delete differs from the file `OLD`"},
		&cli.StringFlag{Name: "rename", Usage: "first replace a prefix in the names of both files, given as `FROM=TO`"},
		&cli.BoolFlag{Name: "diff", Usage: "print the old and new values, change nothing, and exit with 1 if they differ"},
		&cli.BoolFlag{Name: "dry-run", Usage: "print the keys that would be created, changed or deleted, and change nothing"},
		&cli.BoolFlag{Name: "if-missing", Usage: "write only the keys that do not exist"},
		&cli.BoolFlag{Name: "strict", Usage: "with --if-missing, exit with 1 if an existing key differs from the file"}, ifHeld)
	return bulkCommand(command, kvImportHelp)
}

func kvImport(c *session) error {
	holds, err := c.fences()
	if err != nil {
		return err
	}
	file, base, err := loadFiles(c)
	if err != nil {
		return err
	}
	defer file.Close()
	if base != nil {
		defer base.Close()
	}
	o := kvcopy.ImportOptions{DryRun: isPreview(c), Diff: c.Bool("diff"), IfMissing: c.Bool("if-missing"), Replace: c.String("replace"), Base: base}
	for _, h := range holds {
		o.Fences = append(o.Fences, kvcopy.Fence{Lock: h.Name, Token: h.Token})
	}
	if err := c.chooseServerForMany(); err != nil {
		return err
	}
	o.Server = c.Server
	progress, escape := newProgressLine(c.log), escaperFor(c.out)
	if o.DryRun && text.IsTerminal(c.out) {
		progress = progressLine{} // It would overwrite the output.
	}
	out := bufio.NewWriter(c.out)
	c.out = out
	o.Progress = func(verb string, keys, total int) { progress.show("%s %d of %d keys", verb, keys, total) }
	o.Divided = func(reason error) {
		progress.clear()
		fmt.Fprintf(c.log, "the import needs several transactions, so other clients see it in parts: %s\n", text.Escape(reason.Error()))
	}
	var deleted []string
	o.Done = func(key string, outcome kvcopy.Outcome, diff string) error {
		action := actions[outcome]
		switch {
		case diff != "":
			return c.print(diff, map[string]any{"action": cmp.Or(action, "skip"), "key": key, "diff": diff})
		case !o.DryRun && outcome == kvcopy.Deleted:
			deleted = append(deleted, key)
			return nil
		case !o.DryRun || action == "":
			return nil
		}
		return c.print(action+"\t"+escape.key(key), map[string]any{"action": action, "key": key})
	}
	ctx, release := signal.NotifyContext(c.ctx, syscall.SIGINT, syscall.SIGTERM)
	defer release()
	report, err := kvcopy.Import(ctx, o, file)
	progress.clear()
	if o.Replace != "" && report.MayHaveWritten {
		c.logReplacement(o.Replace, deleted, &report)
	}
	if err != nil {
		return cmp.Or(explainImport(ctx, err, &report), out.Flush())
	}
	if err := cmp.Or(out.Flush(), printImportCounts(c, file, &report), out.Flush()); err != nil {
		return err
	}
	return judgeImport(c, file, &report)
}

func isPreview(c *session) bool { return c.Bool("dry-run") || c.Bool("diff") }

func printImportCounts(c *session, file *kvfile.File, r *kvcopy.ImportReport) error {
	count := func(o kvcopy.Outcome) int { return r.Keys[o].Count }
	skipped := file.Leased.Count + count(kvcopy.Expired) + count(kvcopy.Leased) + count(kvcopy.Kept)
	writes, deletions := "%d created, %d changed", ", %d deleted"
	if isPreview(c) {
		writes, deletions = "dry run: %d to create, %d to change", ", %d to delete"
	}
	line := fmt.Sprintf(writes, count(kvcopy.Created), count(kvcopy.Changed))
	if c.IsSet("replace") {
		line += fmt.Sprintf(deletions, count(kvcopy.Deleted))
	}
	line += fmt.Sprintf(", %d unchanged, %d skipped", count(kvcopy.Unchanged), skipped)
	if c.Bool("diff") && !c.Bool("json") { // Standard output has only the diff.
		fmt.Fprintln(c.log, line)
		return nil
	}
	return c.print(line, map[string]any{
		"dry-run": isPreview(c), "created": count(kvcopy.Created), "changed": count(kvcopy.Changed), "deleted": count(kvcopy.Deleted),
		"unchanged": count(kvcopy.Unchanged), "skipped": skipped, "expired": count(kvcopy.Expired), "kept": count(kvcopy.Kept),
		"leased": count(kvcopy.Leased), "leased-in-etcd": file.Leased.Count, "flags-dropped": file.Flagged.Count})
}

// judgeImport explains what a finished import has left out. It returns an error if the result falls short of the command.
func judgeImport(c *session, file *kvfile.File, r *kvcopy.ImportReport) error {
	c.logTally("dropped Consul's flags of %s", "key", file.Flagged)
	c.logTally("skipped %s on a lease in etcd, or of a session or lock in Consul", "key", file.Leased)
	c.logTally("skipped %s whose expiry time has passed", "key", r.Keys[kvcopy.Expired])
	if r.Unchecked && isPreview(c) {
		fmt.Fprintln(c.log, "this user may not import, so the preview has checked no permission to write")
	}
	var failures []error
	const keptFormat = "skipped %s with another value, because of --if-missing"
	switch kept := r.Keys[kvcopy.Kept]; {
	case kept.Count == 0:
	case !c.Bool("if-missing"):
		failures = append(failures, fmt.Errorf("%s; to overwrite a key with a stream, delete it first or use --replace",
			describeTally("skipped %s whose key exists with another value", "stream", kept)))
	case c.Bool("strict"):
		failures = append(failures, fmt.Errorf("%s; import with --diff instead to see the values", describeTally(keptFormat, "existing key", kept)))
	default:
		c.logTally(keptFormat, "existing key", kept)
	}
	if leased := r.Keys[kvcopy.Leased]; leased.Count > 0 {
		failures = append(failures, fmt.Errorf("%s; to replace such a key, delete it and import again", describeTally("skipped %s on a lease", "existing key", leased)))
	}
	if file.Incomplete {
		failures = append(failures, errIncomplete)
	}
	if len(failures) > 0 || c.Bool("diff") && writtenKeys(r) > 0 {
		return exit.With(exit.No, errors.Join(failures...))
	}
	return nil
}

func writtenKeys(r *kvcopy.ImportReport) int {
	return r.Keys[kvcopy.Created].Count + r.Keys[kvcopy.Changed].Count + r.Keys[kvcopy.Deleted].Count
}

// explainImport adds the exit code, and what the import has written, to its error.
func explainImport(ctx context.Context, err error, r *kvcopy.ImportReport) error {
	code := exit.Code(clientFailure(err))
	_, invalid := errors.AsType[kvcopy.InvalidError](err)
	drifted, _ := errors.AsType[kvcopy.DriftError](err)
	switch {
	case invalid:
		code = exit.Refused
	case drifted != nil:
		var names strings.Builder
		for _, key := range drifted {
			fmt.Fprintf(&names, "\n  %q", key)
		}
		code, err = exit.No, fmt.Errorf("%w:%s\ncompare with --diff, and put the values into the file or import it without --base", err, &names)
	case ctx.Err() != nil:
		code, err = exit.No, errors.New("interrupted")
	case remote.HasPrefix(err, "NOTHELD"):
		code, err = exit.No, errors.New("a surrounding lock is no longer held")
	case code == exit.Uncertain || code == exit.Unavailable || remote.HasPrefix(err, "CONFLICT"):
		code = exit.Unavailable
		if r.MayHaveWritten {
			code = exit.Uncertain // Unavailable promises that nothing was changed.
		}
	}
	if !r.MayHaveWritten {
		return exit.With(code, fmt.Errorf("%w\nnothing was changed", err))
	}
	done := text.Count(writtenKeys(r), "key")
	if r.InDoubt {
		code = exit.Uncertain
		done += ", and possibly one more transaction"
	}
	return exit.With(code, fmt.Errorf("%w\nstopped after writing %s; repeat the import to finish it", err, done))
}
