// Command growth measures how Kahuna's costs grow with the number of keys, partitions, connections
// and versions. For each size it starts and fills a node and runs a few workloads. See
// docs/benchmarks.md.
//
//	go run -C tests/bench ./growth [--what keys,partitions,connections,history] [flags]
//
// The largest sizes take minutes and gigabytes; --max limits them. Many connections need file
// descriptors (ulimit -n).
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"kahuna/tests/bench/system"
)

// options holds the flags.
type options struct {
	what    []string
	max     int
	measure time.Duration
	program string
	dir     string
}

func main() {
	o, err := parse(os.Args[1:])
	if err != nil {
		if !errors.Is(err, flag.ErrHelp) {
			fmt.Fprintln(os.Stderr, "growth:", err)
		}
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "growth:", err)
		os.Exit(1)
	}
}

func parse(args []string) (options, error) {
	var o options
	fs := flag.NewFlagSet("growth", flag.ContinueOnError)
	what := fs.String("what", strings.Join(kinds(), ","), "what grows, with commas")
	fs.IntVar(&o.max, "max", 10_000_000, "sizes are left out that need more writes than this to begin with")
	fs.DurationVar(&o.measure, "measure", 3*time.Second, "for how long each workload runs at each size")
	fs.StringVar(&o.program, "kahuna", "", "path of a kahuna binary (default: build this module)")
	fs.StringVar(&o.dir, "dir", ".", "directory for the data, on the disk to be measured")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if fs.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q", fs.Arg(0))
	}
	if o.max < 1 || o.measure < 100*time.Millisecond || o.measure > time.Minute {
		return o, errors.New("--max must be 1 or more, --measure 100ms to 1m")
	}
	for kind := range strings.SplitSeq(*what, ",") {
		if !slices.Contains(kinds(), kind) {
			return o, fmt.Errorf("--what: there is no %q, but %s", kind, strings.Join(kinds(), ", "))
		}
		o.what = append(o.what, kind)
	}
	return o, nil
}

func run(ctx context.Context, o options) (err error) {
	dir, err := os.MkdirTemp(o.dir, ".kahuna-growth-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	if o.program == "" {
		o.program = filepath.Join(dir, "kahuna-under-test")
		fmt.Fprintln(os.Stderr, "building kahuna")
		if err := system.Build(ctx, o.program); err != nil {
			return err
		}
	}
	printHeader()
	for _, p := range points(o) {
		if err := p.run(ctx, o, dir); err != nil {
			return fmt.Errorf("%s %d: %w", p.kind, p.size, err)
		}
	}
	return nil
}
