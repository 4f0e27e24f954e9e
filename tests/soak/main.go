// Command soak runs three nodes with little memory and small disks under a steady mixed load. It
// exits with 0 if their memory, disk use and latency stay level, with 1 if they do not, and with 2
// if the run could not be completed. It needs Linux, root, ip, nft and mkfs.ext4.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"kahuna/tests/framework"
)

const (
	nodes       = 3
	partitions  = 6
	memoryBytes = 256 << 20
	// retention is the shortest history retention that a node accepts.
	retention = 10 * time.Minute
	// samplesPerRun is the number of samples, unless they would be less than a second apart.
	samplesPerRun = 360
)

// options holds the flags.
type options struct {
	minutes float64
	rate    int
	diskMiB int64
	program string
	dir     string
}

func main() {
	var o options
	flag.Float64Var(&o.minutes, "minutes", 60, "duration of the load")
	flag.IntVar(&o.rate, "rate", 100, "small commands per second")
	flag.Int64Var(&o.diskMiB, "disk-mib", 1536, "size of each node's disk")
	flag.StringVar(&o.program, "program", "", "path of the kahuna binary (default: a build of this tree)")
	flag.StringVar(&o.dir, "dir", os.TempDir(), "directory for the disk images")
	flag.Parse()
	if !(o.minutes >= 0.1 && o.minutes <= 1e5) || o.rate < 10 || o.rate > 1e6 || o.diskMiB < 1 || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "soak: give only flags: -minutes from 0.1 to 100000, -rate from 10 to 1000000, and a positive -disk-mib")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	samples, err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(2)
	}
	if !report(os.Stdout, samples) {
		os.Exit(1)
	}
}

// run starts the cluster, applies the load and returns the samples.
func run(ctx context.Context, o options) (samples []sample, err error) {
	if o.program == "" {
		dir, err := os.MkdirTemp("", "kahuna-soak-")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(dir)
		root, err := framework.Root()
		if err != nil {
			return nil, err
		}
		if o.program, err = framework.Build(root, dir); err != nil {
			return nil, err
		}
	}
	c, err := framework.NewCluster(framework.ClusterConfig{
		Nodes: nodes, Program: o.program, Dir: o.dir, DiskBytes: o.diskMiB << 20, Stopping: ctx.Done(),
		Args: []string{
			"--memory-bytes-max", fmt.Sprint(memoryBytes),
			"--history-retention-ms", fmt.Sprint(retention.Milliseconds()),
			"--partitions", fmt.Sprint(partitions),
		},
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	var addrs []string
	for i := range nodes {
		addrs = append(addrs, c.Addr(i, framework.ClientPort))
	}
	l := startLoad(ctx, addrs, o.rate)
	defer l.stop()
	if samples, err = watch(ctx, c, l, time.Duration(o.minutes*float64(time.Minute))); err != nil {
		err = fmt.Errorf("%w\n%s", err, c.Logs())
	}
	return samples, err
}

// watch samples the cluster for a duration, and prints each sample.
func watch(ctx context.Context, c *framework.Cluster, l *load, duration time.Duration) (samples []sample, err error) {
	interval := max(duration/samplesPerRun, time.Second)
	// Memory is read more often than it is sampled, because its peaks are short.
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	start := time.Now()
	for s := (sample{}); len(samples) == 0 || samples[len(samples)-1].at < duration; {
		select {
		case <-ctx.Done():
			return nil, errors.New("interrupted")
		case <-tick.C:
		}
		if err := s.measureNodes(c); err != nil {
			return nil, err
		}
		if s.at = time.Since(start); s.at >= time.Duration(len(samples)+1)*interval {
			if err := s.measureFiles(c); err != nil {
				return nil, err
			}
			s.commands = l.take()
			fmt.Println(&s)
			samples, s = append(samples, s), sample{}
		}
	}
	return samples, nil
}
