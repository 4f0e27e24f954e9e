package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

const (
	grace            = 5 * time.Second
	mib              = 1 << 20
	progressInterval = 5 * time.Second // interval of progress lines
)

func printHeader() {
	fmt.Println("| what grows | size | workload | ops/s | p50 ms | p99 ms | server CPU us/op | errors | RSS MiB | on disk MiB |")
	fmt.Println("| --- | --: | --- | --: | --: | --: | --: | --: | --: | --: |")
}

// run starts a server for the point, fills it, measures, and stops it.
func (p point) run(ctx context.Context, o options, dir string) (err error) {
	if err := p.settings(); err != nil {
		return err
	}
	inst, err := system.Start(ctx, system.NewKahuna(o.program), dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Stop()) }()
	d := workload.NewKahunaDriver(inst.Addrs, p.keys, p.progress())
	for range p.versions {
		if err := d.Prepare(ctx); err != nil {
			return err
		}
	}
	for _, kind := range p.workloads {
		if err := p.measure(ctx, o, inst, d, kind, filepath.Join(dir, system.Kahuna)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// settings passes the point's settings to the server through the environment.
func (p point) settings() error {
	err := os.Setenv("KAHUNA_CLIENTS_MAX", strconv.Itoa(p.connections+1000))
	if p.partitions == 0 {
		return errors.Join(err, os.Unsetenv("KAHUNA_PARTITIONS"))
	}
	return errors.Join(err, os.Setenv("KAHUNA_PARTITIONS", strconv.Itoa(p.partitions)))
}

// progress prints the progress of filling.
func (p point) progress() func(int) {
	began, last, passes := time.Now(), time.Now(), 0
	return func(done int) {
		if now := time.Now(); now.Sub(last) >= progressInterval {
			last = now
			fmt.Fprintf(os.Stderr, "%s %d: %d of %d keys written, for the %d. of %d times, after %.0f s\n", p.kind, p.size, done, p.keys, passes+1,
				p.versions, now.Sub(began).Seconds())
		}
		if done == p.keys {
			passes++
		}
	}
}

// measure runs one workload and prints its row.
func (p point) measure(ctx context.Context, o options, inst *system.Instance, d workload.Driver, kind workload.Kind, dir string) error {
	w := workload.Workload{ID: "growth", Kind: kind, Clients: p.connections, Pipeline: 1}
	workers, err := workload.Workers(ctx, d, w)
	if err != nil {
		return err
	}
	var before, after system.Usage
	var failed [2]error
	window := load.Window{Begin: func() { before, failed[0] = inst.Usage() }, End: func() { after, failed[1] = inst.Usage() }}
	r := load.Run(ctx, load.Plan{Warmup: o.measure / 4, Measure: o.measure, Grace: grace}, workers, window)
	if err := errors.Join(r.Broken, failed[0], failed[1], inst.Exited()); err != nil {
		return err
	}
	if r.Right == 0 {
		return fmt.Errorf("%s: no operation was done; %s", w.Title(), r.FirstWrong)
	}
	disk, err := size(dir)
	fmt.Printf("| %s | %d | %s | %.0f | %.2f | %.2f | %.1f | %d | %d | %d |\n", p.kind, p.size, w.Title(), float64(r.Right)/r.Elapsed.Seconds(),
		milliseconds(r.Latency.Quantile(0.5)), milliseconds(r.Latency.Quantile(0.99)),
		float64((after.CPU-before.CPU).Nanoseconds())/1000/float64(r.Right), r.Wrong, after.RSSBytes/mib, disk/mib)
	return err
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// size returns the bytes in the files under a directory, ignoring files that disappear.
func size(dir string) (total int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return skipGone(err)
		}
		info, err := e.Info()
		if err == nil {
			total += info.Size()
		}
		return skipGone(err)
	})
	return total, err
}

func skipGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
