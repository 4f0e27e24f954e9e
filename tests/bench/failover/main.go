// Command failover measures the time from the failure of a node to the next acknowledged write on
// every partition. Each trial starts three nodes and fails the one that leads the meta group or,
// with one partition, that partition. See docs/benchmarks.md.
//
//	go run -C tests/bench ./failover [--trials 5] [--partitions 1,64] [--clients 0,50] [flags]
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
	"strconv"
	"strings"
	"syscall"
	"time"

	"kahuna/tests/bench/system"
)

// options holds the flags.
type options struct {
	trials              int
	partitions, clients []int
	faults              []string
	program, dir        string
}

var signals = map[string]syscall.Signal{"kill": syscall.SIGKILL, "stop": syscall.SIGSTOP}

func main() {
	o, err := parse(os.Args[1:])
	if err != nil {
		if !errors.Is(err, flag.ErrHelp) {
			fmt.Fprintln(os.Stderr, "failover:", err)
		}
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "failover:", err)
		os.Exit(1)
	}
}

func parse(args []string) (options, error) {
	o := options{partitions: []int{1, 64}, clients: []int{0, 50}}
	fs := flag.NewFlagSet("failover", flag.ContinueOnError)
	fs.IntVar(&o.trials, "trials", 5, "trials per row, each on a new cluster")
	fs.Func("partitions", "numbers of partitions (default 1,64)", numbers(&o.partitions, 1))
	fs.Func("clients", "numbers of clients that write meanwhile (default 0,50)", numbers(&o.clients, 0))
	faults := fs.String("faults", "kill,stop", "kill (SIGKILL), stop (SIGSTOP) or both")
	fs.StringVar(&o.program, "kahuna", "", "path of a kahuna binary (default: build this module)")
	fs.StringVar(&o.dir, "dir", ".", "directory for the data")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	o.faults = strings.Split(*faults, ",")
	switch {
	case fs.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q", fs.Arg(0))
	case o.trials < 1:
		return o, fmt.Errorf("--trials is %d, expected at least 1", o.trials)
	case slices.ContainsFunc(o.faults, func(f string) bool { return signals[f] == 0 }):
		return o, fmt.Errorf("--faults is %q, expected kill, stop or kill,stop", *faults)
	}
	return o, nil
}

// numbers returns a parser for a comma-separated list of integers.
func numbers(list *[]int, least int) func(string) error {
	const most = 1024
	return func(text string) error {
		*list = nil
		for field := range strings.SplitSeq(text, ",") {
			n, err := strconv.Atoi(field)
			if err != nil || n < least || n > most {
				return fmt.Errorf("%q is not a number from %d to %d", field, least, most)
			}
			*list = append(*list, n)
		}
		return nil
	}
}

func run(ctx context.Context, o options) (err error) {
	dir, err := os.MkdirTemp(o.dir, ".kahuna-failover-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if o.dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	if o.program == "" {
		o.program = filepath.Join(o.dir, "kahuna-under-test")
		if err := system.Build(ctx, o.program); err != nil {
			return err
		}
	}
	fmt.Println("| Fault | Partitions | Clients | Median ms | Min | Max |\n|---|---|---|---|---|---|")
	for _, fault := range o.faults {
		for _, partitions := range o.partitions {
			for _, clients := range o.clients {
				if err := printRow(ctx, o, scenario{fault, partitions, clients}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func printRow(ctx context.Context, o options, s scenario) error {
	var took []time.Duration
	for range o.trials {
		d, err := s.trial(ctx, o)
		if err != nil {
			return fmt.Errorf("%+v: %w", s, err)
		}
		took = append(took, d)
	}
	slices.Sort(took)
	fmt.Printf("| %s | %d | %d | %d | %d | %d |\n", s.fault, s.partitions, s.clients,
		took[len(took)/2].Milliseconds(), took[0].Milliseconds(), took[len(took)-1].Milliseconds())
	return nil
}
