// Command replay runs tests in virtual time so that a seed alone decides each run: the order of goroutines, of
// select cases, of equal timers and of maps, and all random numbers. It builds the tests with an overlay that it
// generates from the installed standard library. See docs/internals/testing.md.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

// options are the arguments of the command.
type options struct {
	first, count          uint64
	run                   string
	short, twice, verbose bool
	budget, timeout       time.Duration
	packages, testFlags   []string
}

func main() {
	var o options
	flag.Uint64Var(&o.first, "seed", 1, "the first seed")
	flag.Uint64Var(&o.count, "seeds", 1, "the number of seeds for each test")
	flag.StringVar(&o.run, "run", "", "run only the tests that match, as go test does")
	flag.BoolVar(&o.short, "short", false, "skip the slow tests")
	flag.BoolVar(&o.twice, "twice", false, "run each seed twice, and fail if the schedules differ")
	flag.BoolVar(&o.verbose, "v", false, "print the output of every run")
	flag.DurationVar(&o.budget, "for", 24*time.Hour, "stop after this time, which the tests share equally")
	flag.DurationVar(&o.timeout, "timeout", 10*time.Minute, "fail a run that takes longer")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: go run ./tests/replay [FLAG...] PACKAGE... [-args TESTFLAG...]")
		flag.PrintDefaults()
	}
	flag.Parse()
	o.packages = flag.Args()
	if i := slices.Index(o.packages, "-args"); i >= 0 {
		o.packages, o.testFlags = o.packages[:i], o.packages[i+1:]
	}
	if err := replay(o); err != nil {
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1)
	}
}

func replay(o options) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, o.budget)
	defer cancel()
	dir, err := os.MkdirTemp("", "kahuna-replay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	s := &sweep{options: o}
	if s.tests, err = build(ctx, o, dir); err != nil {
		return err
	}
	s.runAll(ctx)
	return s.report()
}
