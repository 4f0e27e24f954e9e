package main

import (
	"context"
	"slices"
	"time"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/report"
)

// sustainWarmup lets the clients connect and fill their pipelines before the first second.
const sustainWarmup = time.Second

// sustain performs the stage's sustained run, if it has one. It stops the other systems first, so
// that their compactions do not cause a slow second.
func (r *stageRun) sustain(ctx context.Context) error {
	at := slices.IndexFunc(r.targets, func(t *target) bool { return t.group.sustain > 0 && t.found.Name == t.group.systems[0] })
	if at < 0 || r.targets[at].lost || ctx.Err() != nil {
		return nil
	}
	t := r.targets[at]
	if err := r.stop(t); err != nil {
		return err
	}
	r.rest(ctx)
	cell := report.NewCell(t.found.Name, t.group.workloads[0])
	r.say("sustained: %s on %s for %v", cell.Title, cell.System, t.group.sustain)
	plan := load.Plan{Warmup: sustainWarmup, Measure: t.group.sustain, Grace: grace, Rate: r.options.rate, Interval: time.Second}
	round := cell.Add(r.measureCell(ctx, job{t, cell}, plan, report.Sustained))
	t.report.Sustained = cell
	r.say("sustained: %s", round.Line())
	if err := t.inst.Exited(); err != nil {
		r.lose(t, err)
	}
	return nil
}
