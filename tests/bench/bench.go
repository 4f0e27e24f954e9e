package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kahuna/tests/bench/floor"
	"kahuna/tests/bench/report"
)

const floorTime = time.Second // for each measurement

// bench holds what all stages of a run share.
type bench struct {
	options  options
	progress io.Writer
	began    time.Time
	dir      string // holds built programs and the data of all servers
}

// measureAll runs the stages in turn. It returns an error only if there is nothing to report; the
// failure of one system goes into the result. It stops all servers and removes their data.
func measureAll(ctx context.Context, o options, args []string, progress io.Writer) (run *report.Run, err error) {
	dir, err := os.MkdirTemp(o.dir, ".kahuna-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	b := &bench{options: o, progress: progress, began: time.Now()}
	if b.dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	if inMemory(b.dir) {
		b.say("warning: %s is a file system in memory; writes are not durable there, and too fast", b.dir)
	}
	run = &report.Run{Machine: thisMachine(), Command: args}
	b.say("measuring the floor of this machine")
	if run.Floor, err = floor.Measure(ctx, b.dir, b.floorTime()); err != nil {
		return nil, err
	}
	run.Reports, err = b.runStages(ctx)
	if err != nil {
		return nil, err
	}
	b.say("done")
	return run, nil
}

// runStages runs the stages in turn, and then the second pass of each sustained stage.
func (b *bench) runStages(ctx context.Context) (all []*report.Report, err error) {
	var aging []*sustainedRun
	defer func() {
		for _, r := range aging {
			err = errors.Join(err, r.stop())
		}
	}()
	for _, s := range b.options.stages() {
		if s.sustained() {
			aging = append(aging, b.beginSustained(ctx, s))
			continue
		}
		reports, err := b.runStage(ctx, s)
		if err != nil {
			return nil, err
		}
		all = append(all, reports...)
	}
	for _, r := range aging {
		r.collect(ctx)
		r.measureEnd()
		if err := r.stop(); err != nil {
			return nil, err
		}
		all = append(all, r.report)
	}
	return all, ctx.Err()
}

// say writes a line of progress, with the time since the run began.
func (b *bench) say(format string, args ...any) {
	fmt.Fprintf(b.progress, "%4.0fs %s\n", time.Since(b.began).Seconds(), fmt.Sprintf(format, args...))
}

// floorTime is short unless the run compares systems, where the floor puts the rates in context.
func (b *bench) floorTime() time.Duration {
	if b.options.quick || !slices.Contains(b.options.parts, report.Compare) {
		return floorTime / 4
	}
	return floorTime
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
