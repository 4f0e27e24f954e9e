package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// inFlightTimeout bounds the wait for operations in flight at the end of a cell.
const inFlightTimeout = 5 * time.Second

// contentionWarmup is the time that nodes need to find the keys for which transactions across partitions contend.
const contentionWarmup = 2 * time.Second

// job is one cell and where it runs.
type job struct {
	target *target
	cell   *report.Cell
}

// runRounds runs every cell once per round. The systems run a workload back to back, and a
// different one goes first in each round, so that background noise affects them equally.
func (r *stageRun) runRounds(ctx context.Context, rows [][]job) {
	done, cells := 0, len(slices.Concat(rows...))
	for round := range r.rounds {
		for _, row := range rows {
			for i := range row {
				j := row[(i+round)%len(row)]
				done++
				if ctx.Err() != nil {
					return
				}
				if !j.target.lost {
					r.runJob(ctx, j, round, fmt.Sprintf("[%3d/%d]", done, cells*r.rounds))
				}
			}
		}
	}
}

// jobs returns one row per workload, with a cell for each target that runs it.
func (r *stageRun) jobs() (rows [][]job) {
	for _, id := range workload.IDs() {
		var row []job
		for _, t := range r.targets {
			for _, w := range t.group.workloads {
				if w.ID == id && t.driver.Supports(w) {
					c := report.NewCell(t.found.Name, w)
					t.report.Cells = append(t.report.Cells, c)
					row = append(row, job{t, c})
				}
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// plan returns the plan of one round.
func (r *stageRun) plan(j job) load.Plan {
	plan := load.Plan{Warmup: r.measure / 8, Measure: r.measure, Grace: inFlightTimeout, Rate: r.options.rate}
	setup := j.target.group.setup
	// A cell that waits for several round trips per operation needs longer to reach its rate.
	plan.Warmup += 10 * setup.RoundTrip
	if setup.Partitions > 1 && j.cell.Workload.CrossesPartitions() && !r.options.quick {
		plan.Warmup += contentionWarmup
	}
	return plan
}

// runJob adds a round to the job's cell. It repeats the round once if the layout changed during it.
// The part "cloud" repeats no round, because a stall that causes an election belongs to its result.
func (r *stageRun) runJob(ctx context.Context, j job, round int, position string) {
	plan := r.plan(j)
	var result report.Round
	for attempt := range 2 {
		if attempt > 0 {
			r.say("%s: repeating the round: %s", j.cell.System, result.LayoutChange)
		}
		if r.busy {
			r.rest(ctx)
		}
		r.busy = j.target.inst.HasLayout()
		result = r.measureCell(ctx, j, plan, fmt.Sprint("round", round+1))
		if ctx.Err() != nil {
			return // discard the interrupted cell
		}
		if result.LayoutChange == "" || result.Failure != "" || j.target.group.part == report.Cloud {
			break
		}
	}
	result = j.cell.Add(result)
	r.say("%s round %d  %-28s %-15s %s", position, round+1, j.cell.Title, j.cell.System, result.Line())
	if err := j.target.inst.Exited(); err != nil {
		r.lose(j.target, err)
	}
}

// measureCell runs one cell once. label distinguishes its profiles from those of other rounds.
func (r *stageRun) measureCell(ctx context.Context, j job, plan load.Plan, label string) report.Round {
	t := j.target
	layout, err := t.arrange(ctx)
	if err != nil {
		t.lost = true // each further cell would wait as long
		return report.Round{Failure: err.Error()}
	}
	workers, err := workload.Workers(ctx, t.driver, j.cell.Workload)
	if err != nil {
		return report.Round{Failure: err.Error()}
	}
	m := meter{clusters: t.group.setup.Clusters}
	var profiling sync.WaitGroup
	window := load.Window{
		Begin: func() {
			m.begin.readSyncs(ctx, t.inst)
			profiling.Go(func() { r.profile(ctx, j, plan.Measure, label) })
			m.begin.readUsage(t.inst)
		},
		End: func() { m.end.readUsage(t.inst); m.end.readSyncs(ctx, t.inst) },
	}
	run := load.Run
	if t.group.part == report.Cloud {
		run = load.RunPoisson
		plan.Rate = t.group.setup.Rate
	}
	// The count of logged operations spans the whole run, because a scrape under load would blur the ends of the window.
	m.begin.readLogged(ctx, t.inst)
	result := run(ctx, plan, workers, window)
	m.end.readLogged(ctx, t.inst)
	round := roundOf(result, m)
	profiling.Wait()
	if round.Layout = layout; layout != nil {
		after, err := t.inst.Layout()
		round.LayoutChange = layoutChange(*layout, after, err)
	}
	return round
}

// layoutChange describes how a layout differs after a round. It is empty if it does not.
func layoutChange(before, after system.Layout, err error) string {
	switch {
	case err != nil:
		return fmt.Sprint("the layout after the round is unknown: ", err)
	case !after.Equal(before):
		return fmt.Sprintf("the layout changed from (%s) to (%s)", before, after)
	}
	return ""
}

// profile records the profiles of a Kahuna cluster, if --profiles is set.
func (r *stageRun) profile(ctx context.Context, j job, d time.Duration, label string) {
	if r.options.profiles == "" || !j.target.inst.HasLayout() {
		return
	}
	g := j.target.group
	name := fmt.Sprintf("%s-%dn-%dp-%dk", g.part, g.setup.Nodes, g.setup.Partitions, g.setup.Keys/1000)
	if g.setup.RoundTrip > 0 {
		name += fmt.Sprint("-", g.setup.RoundTrip)
	}
	name = strings.Join([]string{name, j.cell.System, j.cell.ID, label}, "-")
	if err := j.target.inst.Profile(ctx, filepath.Join(r.options.profiles, name), d); err != nil && ctx.Err() == nil {
		r.say("warning: profiling %s failed: %v", name, err)
	}
}
