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

// measureAll runs the stages in turn. The failure of a system goes into the result, which is nil only if no stage
// has begun. It stops all servers and removes their data.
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
	b.runStages(ctx, run)
	if ctx.Err() == nil {
		b.say("done")
	}
	return run, nil
}

// runStages runs the stages in turn, and saves the results after each. The second pass of a sustained stage runs
// after the first stage by whose end it is due, or else after the last.
func (b *bench) runStages(ctx context.Context, run *report.Run) {
	var aging []*sustainedRun
	stages := b.options.stages()
	for i := 0; i < len(stages) && ctx.Err() == nil; i++ {
		if stages[i].sustained() {
			r := b.beginSustained(ctx, stages[i])
			defer r.stop()
			aging = append(aging, r)
			run.Reports = append(run.Reports, r.report)
		} else {
			run.Reports = append(run.Reports, b.runStage(ctx, stages[i])...)
		}
		for len(aging) > 0 && (aging[0].due() || i == len(stages)-1) {
			aging[0].finish(ctx)
			aging = aging[1:]
		}
		if err := saveResults(run, b.options); err != nil {
			b.say("warning: saving the results failed: %v", err)
		}
	}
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
