// Command leases measures the CPU and memory that a cluster needs to renew many leases. See
// docs/benchmarks.md.
//
//	go run -C tests/bench ./leases [--leases 100000] [--every 10s] [--connection] [flags]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"kahuna/tests/bench/system"
)

// options holds the flags.
type options struct {
	leases, clients, nodes, pipeline int
	every, duration                  time.Duration
	connection                       bool
	program, dir                     string
}

func main() {
	var o options
	flag.IntVar(&o.leases, "leases", 100_000, "number of leases")
	flag.IntVar(&o.clients, "clients", 30, "connections, spread over the nodes")
	flag.IntVar(&o.nodes, "nodes", 3, "nodes of the cluster, all on this machine")
	flag.IntVar(&o.pipeline, "pipeline", 32, "renewals that a client sends at a time")
	flag.DurationVar(&o.every, "every", 10*time.Second, "time between two renewals of a lease, a third of its length")
	flag.DurationVar(&o.duration, "duration", time.Minute, "length of the measurement")
	flag.BoolVar(&o.connection, "connection", false, "grant with CONNECTION, so that the servers renew")
	flag.StringVar(&o.program, "kahuna", "", "path of a kahuna binary (default: build this module)")
	flag.StringVar(&o.dir, "dir", ".", "directory for the data")
	flag.Parse()
	if flag.NArg() > 0 || o.clients < 1 || o.leases < o.clients || o.nodes < 1 || o.pipeline < 1 || o.every < time.Second || o.duration <= 0 {
		fmt.Fprintln(os.Stderr, "leases: all numbers must be positive, --leases at least --clients, and --every at least 1s")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "leases:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) (err error) {
	dir, err := os.MkdirTemp(o.dir, ".kahuna-leases-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	if o.program == "" {
		o.program = filepath.Join(dir, "kahuna-under-test")
		if err := system.Build(ctx, o.program); err != nil {
			return err
		}
	}
	s := system.NewKahuna(o.program)
	s.Nodes = o.nodes
	inst, err := system.Start(ctx, s, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Stop()) }()
	return measure(ctx, o, inst)
}
