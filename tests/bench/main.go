// Command bench compares Kahuna with etcd and with a Redis that syncs its log before each reply. It
// starts one-node and three-node clusters on this machine, runs the same workloads on every system
// in interleaved rounds, and prints the medians. See docs/benchmarks.md.
//
//	go run -C tests/bench . [flags]
//
// The exit code is 1 if a cell failed (more than 0.1% errors, a lost connection or no operations),
// 2 for invalid flags and 130 after an interrupt. A missed goal does not fail the run.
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
	"kahuna/tests/bench/system"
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
	reports, err := compare(ctx, o, args, progress)
	if ctx.Err() != nil {
		fmt.Fprintln(progress, "bench: interrupted; all servers are stopped and their data removed")
		return exitInterrupted
	}
	if err == nil {
		err = publish(reports, o, out)
	}
	if err != nil {
		fmt.Fprintln(progress, "bench:", err)
		return exitFailed
	}
	for _, r := range reports {
		if len(r.Failures()) > 0 {
			return exitFailed
		}
	}
	return exitOK
}

// compare measures each cluster size in turn.
func compare(ctx context.Context, o options, args []string, progress io.Writer) (reports []*report.Report, err error) {
	for _, n := range o.nodes {
		b := &bench{options: o, nodes: n, progress: progress, running: map[string]*system.Instance{}, report: &report.Report{Command: args, Nodes: n}}
		if len(o.systemsOf(n)) == 0 {
			return nil, fmt.Errorf("none of the systems takes part with %d nodes", n)
		}
		b.say("nodes of each system: %d", n)
		if err := b.run(ctx); err != nil {
			return nil, err
		}
		b.report.Goals = b.report.Evaluate()
		reports = append(reports, b.report)
	}
	return reports, nil
}

// publish writes the tables, the JSON and the plots.
func publish(reports []*report.Report, o options, out io.Writer) error {
	errs := []error{writeJSON(o.json, reports)}
	for _, r := range reports {
		errs = append(errs, r.Write(out), plots(o.plots, r))
	}
	return errors.Join(errs...)
}

// plots draws the report, unless dir is empty.
func plots(dir string, r *report.Report) error {
	if dir == "" {
		return nil
	}
	return plot.Write(dir, r)
}

// writeJSON writes the reports to a file; an empty path means none.
func writeJSON(path string, reports []*report.Report) error {
	if path == "" {
		return nil
	}
	b, err := json.MarshalIndent(reports, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}
