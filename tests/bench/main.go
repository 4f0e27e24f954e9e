// Command bench measures Kahuna beside etcd, ZooKeeper, an earlier build, and a Redis that syncs its log before
// each reply. It starts clusters on this machine, runs the same workloads on every system in
// interleaved rounds, and prints the medians as Markdown. See README.md and docs/benchmarks.md.
//
//	go run -C tests/bench . [flags]
//
// The exit code is 1 if a cell failed (more than 0.1% errors, a lost connection or session, or no operations),
// 2 for invalid flags and 130 after an interrupt. A failed or interrupted run still prints the results that it has.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"kahuna/tests/bench/plot"
	"kahuna/tests/bench/report"
)

const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = 2
	exitInterrupted = 130
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// run runs the benchmark and returns the exit code. It writes the table to out and everything else
// to progress.
func run(ctx context.Context, args []string, out, progress io.Writer) int {
	o, err := parseOptions(args, progress)
	if errors.Is(err, flag.ErrHelp) {
		return exitOK
	}
	if err != nil {
		return exitUsage
	}
	results, err := measureAll(ctx, o, args, progress)
	if results != nil {
		err = errors.Join(err, results.Write(out), saveResults(results, o))
	}
	if ctx.Err() != nil {
		fmt.Fprintln(progress, "bench: interrupted; all servers are stopped and their data removed")
		return exitInterrupted
	}
	if err != nil {
		fmt.Fprintln(progress, "bench:", err)
		return exitFailed
	}
	if len(results.Failures()) > 0 {
		return exitFailed
	}
	return exitOK
}

// saveResults writes the files that the flags name.
func saveResults(results *report.Run, o options) error {
	err := errors.Join(writeJSON(o.json, results), writeTables(o.tables, results))
	if o.plots != "" {
		err = errors.Join(err, plot.Write(o.plots, results))
	}
	return err
}

// writeTables writes the Markdown to a file; an empty path means none.
func writeTables(path string, results *report.Run) error {
	if path == "" {
		return nil
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(results.Write(f), f.Close())
}

// writeJSON writes the results to a file; an empty path means none.
func writeJSON(path string, results *report.Run) error {
	if path == "" {
		return nil
	}
	b, err := json.MarshalIndent(results, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}
