package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/exit"
	"kahuna/internal/app/kvcopy"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/text"
)

const kvImportHelp = `FILE is the output of kahuna kv export, consul kv export or etcdctl get --prefix -w json, or - for standard input.
The command checks the whole file, and then writes the keys that differ. It deletes no key. Each key changes
atomically, but the import as a whole does not. After an error or an interruption, repeat the command.
The exit code is 65 for an invalid file, and 1 if a key was not written because it is on a lease.
--timeout applies to each batch.`

// progressKeys is the number of keys between two reports of an import's progress.
const progressKeys = 500

func kvImportCommand(ifHeld cli.Flag) *cli.Command {
	command := callCommand("import", "FILE", "write the keys of an export from Kahuna, Consul or etcd", 1, 1, kvImport,
		&cli.BoolFlag{Name: "dry-run", Usage: "print the keys that would be created or changed, and change nothing"},
		&cli.BoolFlag{Name: "if-missing", Usage: "write only the keys that do not exist"}, ifHeld)
	return bulkCommand(command, kvImportHelp)
}

func kvImport(c *session) error {
	holds, err := c.fences()
	if err != nil {
		return err
	}
	file, err := loadFile(c, c.args[0])
	if err != nil {
		return err
	}
	defer file.Close()
	o := kvcopy.ImportOptions{DryRun: c.Bool("dry-run"), IfMissing: c.Bool("if-missing")}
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
	done := 0
	o.Done = func(key string, outcome kvcopy.Outcome) error {
		if done++; done%progressKeys == 0 {
			progress.show("compared %d of %d keys", done, file.Keys)
		}
		action := map[kvcopy.Outcome]string{kvcopy.Created: "create", kvcopy.Changed: "change"}[outcome]
		if !o.DryRun || action == "" {
			return nil
		}
		return c.print(action+"\t"+escape.key(key), map[string]any{"action": action, "key": key})
	}
	ctx, release := signal.NotifyContext(c.ctx, syscall.SIGINT, syscall.SIGTERM)
	defer release()
	report, err := kvcopy.Import(ctx, o, file)
	progress.clear()
	if err != nil {
		return cmp.Or(explainImport(ctx, err, &report), out.Flush())
	}
	if err := cmp.Or(printImportCounts(c, file, &report), out.Flush()); err != nil {
		return err
	}
	return logSkipped(c, file, &report)
}

// loadFile reads and checks the file of an import.
func loadFile(c *session, path string) (*kvfile.File, error) {
	var in io.Reader = os.Stdin
	name := "standard input"
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, usage(err)
		}
		defer f.Close()
		in, name = f, path
		// An export that feeds a pipe may be using the same line.
		progress := newProgressLine(c.log)
		progress.show("checking the file")
		defer progress.clear()
	}
	file, err := kvfile.Load(in)
	if _, local := errors.AsType[*kvfile.StorageError](err); local {
		return nil, fmt.Errorf("%w\nnothing was changed", err)
	}
	if err != nil {
		return nil, exit.With(exit.Refused, fmt.Errorf("%s: %w\nnothing was changed", name, err))
	}
	return file, nil
}

func printImportCounts(c *session, file *kvfile.File, r *kvcopy.ImportReport) error {
	count := func(o kvcopy.Outcome) int { return r.Keys[o].Count }
	skipped := file.Leased.Count + count(kvcopy.Expired) + count(kvcopy.Leased) + count(kvcopy.Kept)
	format := "%d created, %d changed, %d unchanged, %d skipped"
	if c.Bool("dry-run") {
		format = "dry run: %d to create, %d to change, %d unchanged, %d skipped"
	}
	return c.print(fmt.Sprintf(format, count(kvcopy.Created), count(kvcopy.Changed), count(kvcopy.Unchanged), skipped), map[string]any{
		"dry-run": c.Bool("dry-run"), "created": count(kvcopy.Created), "changed": count(kvcopy.Changed),
		"unchanged": count(kvcopy.Unchanged), "skipped": skipped, "expired": count(kvcopy.Expired), "kept": count(kvcopy.Kept),
		"leased": count(kvcopy.Leased), "leased-in-etcd": file.Leased.Count, "flags-dropped": file.Flagged.Count})
}

// logSkipped explains what the import has left out. It returns an error if the server has prevented a write.
func logSkipped(c *session, file *kvfile.File, r *kvcopy.ImportReport) error {
	c.logTally("dropped Consul's flags of %s", "key", file.Flagged)
	c.logTally("skipped %s on a lease in etcd", "key", file.Leased)
	c.logTally("skipped %s whose expiry time has passed", "key", r.Keys[kvcopy.Expired])
	c.logTally("skipped %s with another value, because of --if-missing", "existing key", r.Keys[kvcopy.Kept])
	if leased := r.Keys[kvcopy.Leased]; leased.Count > 0 {
		return exit.With(exit.No, fmt.Errorf("%s; to replace such a key, delete it and import again",
			describeTally("skipped %s on a lease", "existing key", leased)))
	}
	return nil
}

// explainImport adds the exit code, and what the import has written, to its error.
func explainImport(ctx context.Context, err error, r *kvcopy.ImportReport) error {
	code := exit.Code(clientFailure(err))
	_, tooLarge := errors.AsType[kvcopy.SizeError](err)
	switch {
	case tooLarge:
		code = exit.Refused
	case ctx.Err() != nil:
		code, err = exit.No, errors.New("interrupted")
	case remote.HasPrefix(err, "NOTHELD"):
		code, err = exit.No, errors.New("a surrounding lock is no longer held")
	case code == exit.Uncertain || code == exit.Unavailable:
		code = exit.Unavailable
		if r.MayHaveWritten {
			code = exit.Uncertain // Unavailable promises that nothing was changed.
		}
	}
	if !r.MayHaveWritten {
		return exit.With(code, fmt.Errorf("%w\nnothing was changed", err))
	}
	done := text.Count(r.Keys[kvcopy.Created].Count+r.Keys[kvcopy.Changed].Count, "key")
	if r.InDoubt {
		code = exit.Uncertain
		done += ", and possibly one more batch"
	}
	return exit.With(code, fmt.Errorf("%w\nstopped after writing %s; repeat the import to finish it", err, done))
}
