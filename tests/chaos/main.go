// Command chaos runs a cluster of real processes under every workload, injects faults singly and in
// combination, and checks what the clients observed:
//
//	go run ./tests/chaos --minutes 60 --seed 17
//
// CI makes a quick run, which injects each process and network fault once:
//
//	go run ./tests/chaos --quick --nodes 5
//
// It exits with code 0 if it found no violation and the run was not vacuous: leaders changed, the
// faults had an effect, and clients made progress around each fault. A failed run keeps the
// histories, logs and data directories, and prints where. Ctrl-C stops the run and cleans up.
//
// It needs Linux, root, ip, nft and mkfs.ext4. See docs/internals/testing.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"kahuna/tests/chaos/round"
)

// options holds the flags.
type options struct {
	minutes     float64
	seed        uint64
	nodes       int
	spare       int
	replication int
	quick       bool
	partitions  int
	diskMiB     int64
	distance    int
	from        string
	keep        string
	only        string
	root        string
}

func main() {
	o := options{}
	flag.Float64Var(&o.minutes, "minutes", 5, "how long to inject faults; the last round and the final audit take longer")
	flag.BoolVar(&o.quick, "quick", false, "inject each process and network fault once, under the basic workloads and without an audit;"+
		" every node has every partition, and --minutes, --spare, --replication, --disk-mib and --from have no effect")
	flag.Uint64Var(&o.seed, "seed", 0, "random seed (default: a random one)")
	flag.IntVar(&o.nodes, "nodes", 4, "initial number of nodes, 3 to 9")
	flag.IntVar(&o.spare, "spare", 1, "number of spare nodes that can join")
	flag.IntVar(&o.replication, "replication", 3, "replication factor; replicas can move only if there are more nodes")
	flag.IntVar(&o.partitions, "partitions", 4, "initial number of data partitions")
	flag.Int64Var(&o.diskMiB, "disk-mib", 640, "size of each node's disk; 0 uses plain directories and disables disk faults")
	flag.IntVar(&o.distance, "distance-ms", 0, "delay every packet between nodes by this many milliseconds, or up to twice as many")
	flag.StringVar(&o.from, "from", "", "git revision to start on; the run upgrades, rolls one node back, upgrades again and finalizes (default: a second build of this tree)")
	flag.StringVar(&o.keep, "keep", "", "directory for the artifacts of a failed run (default: under the temporary directory)")
	flag.StringVar(&o.only, "faults", "", "inject only the faults that match this regular expression")
	flag.StringVar(&o.root, "root", ".", "root of the repository")
	flag.Parse()
	os.Exit(start(o))
}

func start(o options) int {
	if o.seed == 0 {
		o.seed = rand.Uint64()
	}
	if o.quick {
		o.minutes, o.spare, o.replication, o.diskMiB, o.from = 0, 0, o.nodes, 0, ""
	}
	if o.keep == "" {
		o.keep = filepath.Join(os.TempDir(), fmt.Sprintf("kahuna-chaos-%d", o.seed))
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	err := run(ctx, o)
	switch {
	case err == nil:
		return 0
	case ctx.Err() != nil && !errors.As(err, new(round.Violation)):
		fmt.Println("chaos: interrupted; cleaned up")
		return 130
	}
	fmt.Printf("chaos: FAILED: %v\nto repeat: go run ./tests/chaos --seed %d --quick=%t --minutes %g --nodes %d --spare %d --replication %d"+
		" --partitions %d --disk-mib %d --distance-ms %d --from %q --faults %q\n",
		err, o.seed, o.quick, o.minutes, o.nodes, o.spare, o.replication, o.partitions, o.diskMiB, o.distance, o.from, o.only)
	return 1
}

func run(ctx context.Context, o options) (err error) {
	began := time.Now()
	fmt.Printf("chaos: seed %d, %g minutes, %d nodes, %d spare, %d partitions\n", o.seed, o.minutes, o.nodes, o.spare, o.partitions)
	r, err := newRunner(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	r.logf("the cluster is ready after %v", time.Since(began).Round(time.Second))
	if err := r.rounds(); err != nil {
		return r.failed(err)
	}
	r.report("chaos: passed, 0 violations")
	return nil
}
