package main

import (
	"context"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/tests/bench/load"
	"kahuna/tests/bench/report"
)

// A cluster collects a version no sooner than ten minutes after its replacement. The part "sustained"
// therefore runs its load twice: before all other parts, and later with a retention equal to the
// time in between. During the second pass the cluster collects what the first one has replaced, at
// the rate at which it was written.

const (
	// sustainWarmup lets the clients connect and fill their pipelines before the first second.
	sustainWarmup = time.Second
	// retentionMin is the least value of history-retention-ms.
	retentionMin = 10 * time.Minute
	// retentionDelay is how long a cluster may take to act on a lower retention.
	retentionDelay = 62 * time.Second
	// collectionLag is the mean time from the end of a version's retention to its collection.
	collectionLag = 15 * time.Second
	// advancesPerRetention is how often a cluster raises its safe point within one retention.
	advancesPerRetention = 64
)

// sustainedRun is the cluster of a sustained stage between its two passes.
type sustainedRun struct {
	*stageRun
	report *report.Report
	began  time.Time // of the first pass
}

// beginSustained starts the stage's cluster and runs the first pass. The caller must stop the run.
func (b *bench) beginSustained(ctx context.Context, s stage) *sustainedRun {
	r := &sustainedRun{stageRun: b.newStageRun(s)}
	r.report = r.setUp(ctx)[0]
	if t := r.target(ctx); t != nil {
		r.rest(ctx)
		r.began = time.Now()
		r.report.Sustained = r.pass(ctx, t, "sustained")
		r.rest(ctx)
	}
	return r
}

// target returns the system of the run, or nil if it cannot run another pass.
func (r *sustainedRun) target(ctx context.Context) *target {
	if len(r.targets) == 0 || r.targets[0].lost || ctx.Err() != nil {
		return nil
	}
	return r.targets[0]
}

// planCollection returns the start of the second pass and the retention that it needs.
func planCollection(firstPass, now time.Time) (start time.Time, retention time.Duration) {
	retention = max(retentionMin, now.Add(retentionDelay).Sub(firstPass)-collectionLag)
	return firstPass.Add(retention + collectionLag), retention
}

// due reports whether the second pass would wait only for the cluster to act on its retention.
func (r *sustainedRun) due() bool {
	return r.options.noCollection || time.Since(r.began)+retentionDelay >= retentionMin+collectionLag
}

// finish runs the second pass and stops the cluster.
func (r *sustainedRun) finish(ctx context.Context) {
	r.collect(ctx)
	r.measureEnd()
	r.stop()
}

// collect runs the second pass.
func (r *sustainedRun) collect(ctx context.Context) {
	t := r.target(ctx)
	if t == nil || r.options.noCollection {
		return
	}
	start, retention := planCollection(r.began, time.Now())
	if err := t.inst.SetRetention(retention); err != nil {
		r.lose(t, fmt.Errorf("set the history retention to %v: %w", retention, err))
		return
	}
	r.say("collecting: waiting %v for the history of %s to age", time.Until(start).Round(time.Second), t.found.Name)
	if !clock.Pause(ctx, time.Until(start)) {
		return
	}
	age, err := t.inst.SafePointAge(ctx)
	if err == nil && age > retention+retention/advancesPerRetention+collectionLag {
		err = fmt.Errorf("the safe point is %v old with a retention of %v", age, retention)
	}
	if err != nil {
		r.lose(t, fmt.Errorf("check that collection has begun: %w", err))
		return
	}
	r.report.Collecting = r.pass(ctx, t, "collecting")
}

func (r *sustainedRun) pass(ctx context.Context, t *target, label string) *report.Cell {
	cell := report.NewCell(t.found.Name, t.group.workloads[0])
	r.say("%s: %s on %s for %v", label, cell.Title, cell.System, r.measure)
	plan := load.Plan{Warmup: sustainWarmup, Measure: r.measure, Grace: inFlightTimeout, Rate: r.options.rate, Interval: time.Second}
	round := cell.Add(r.measureCell(ctx, job{t, cell}, plan, label))
	r.say("%s: %s", label, round.Line())
	if err := t.inst.Exited(); err != nil {
		r.lose(t, err)
	}
	return cell
}
