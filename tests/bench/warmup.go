package main

import (
	"context"
	"math"
	"slices"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/tests/bench/load"
	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// A system warms up in laps, each of which runs all of its workloads in turn. A JVM gains speed for minutes, but
// from one lap to the next by less than the noise. The rule therefore compares thirds of the whole warm-up, which grow
// with it. A JVM also stays at one speed while its compiler works through a backlog, and a machine that slows down
// hides a gain. No comparison of speeds detects either, so a JVM also has a minimum time.

// levelGain is the largest gain from the middle third of the laps to the last third at which a rate is level.
const levelGain = 0.05

// warmupRule decides when a system is warm.
type warmupRule struct {
	// lap is the time that the workloads of one lap share.
	lap time.Duration
	// least and most bound the time of all laps.
	least, most time.Duration
}

// warmupRuleOf returns the rule for a program. limit is the value of --warmup.
func warmupRuleOf(program string, limit time.Duration) warmupRule {
	if program == system.ZooKeeper {
		return warmupRule{lap: 9 * time.Second, least: 2 * time.Minute, most: limit}
	}
	return warmupRule{lap: 1200 * time.Millisecond, most: min(limit, 30*time.Second)}
}

// run calls lap, which returns a speed, until the rate is level or the time is over.
func (rule warmupRule) run(ctx context.Context, lap func() float64) *report.Warmup {
	w := &report.Warmup{}
	began := time.Now()
	for !w.Level && time.Since(began) < rule.most && ctx.Err() == nil {
		w.Speeds = append(w.Speeds, lap())
		w.Level = time.Since(began) >= rule.least && isLevel(w.Speeds)
	}
	w.Seconds = time.Since(began).Seconds()
	return w
}

// isLevel reports whether the last third of the laps was at most levelGain faster than the third before it.
func isLevel(speeds []float64) bool {
	n, third := len(speeds), len(speeds)/3
	return third > 0 && geometricMean(speeds[n-third:]) <= (1+levelGain)*geometricMean(speeds[n-2*third:n-third])
}

func geometricMean(values []float64) float64 {
	mean := 1.0
	for _, v := range values {
		mean *= math.Pow(v, 1/float64(len(values)))
	}
	return mean
}

// warmUp warms up each cluster once, with the jobs of all targets that share it. A cluster that has grown under load
// is already warm, unless it has rested since.
func (r *stageRun) warmUp(ctx context.Context, jobs []job) {
	if r.options.warmup == 0 {
		return
	}
	pending := map[*system.Instance][]job{}
	for _, j := range jobs {
		warm := j.target.grows() && r.options.rest == 0
		if !j.target.lost && !warm {
			pending[j.target.inst] = append(pending[j.target.inst], j)
		}
	}
	for _, t := range r.targets {
		own := pending[t.inst]
		if len(own) == 0 || ctx.Err() != nil {
			continue
		}
		delete(pending, t.inst)
		r.rest(ctx)
		r.say("%s: warming up", t.found.Name)
		r.awaitCopies(ctx, t.inst, own)
		t.found.Warmup = r.warmCluster(ctx, warmupRuleOf(system.Program(t.found.Name), r.options.warmup), own)
		r.say("%s: %s: %.0f", t.found.Name, t.found.Warmup, t.found.Warmup.Speeds)
	}
}

// awaitCopies runs a cluster's scans until they make no more point reads, for at most --warmup. A node with more keys than
// it can cache builds its copies in name order meanwhile, and its rate does not rise before they are complete.
func (r *stageRun) awaitCopies(ctx context.Context, inst *system.Instance, jobs []job) {
	i := slices.IndexFunc(jobs, func(j job) bool { return j.cell.Workload.Kind == workload.Scan })
	for began, more := time.Now(), i >= 0; more && time.Since(began) < r.options.warmup; {
		before := inst.ListingPointReads(ctx)
		_, err := jobs[i].speed(ctx, time.Second) // The rounds report an error that lasts.
		more = err == nil && inst.ListingPointReads(ctx) > before
	}
}

// warmCluster runs laps of the jobs. A job that fails keeps its last speed, so that it does not look like a change of
// the rate. Its rounds will report a failure that lasts.
func (r *stageRun) warmCluster(ctx context.Context, rule warmupRule, jobs []job) *report.Warmup {
	share := min(rule.lap, rule.most) / time.Duration(len(jobs))
	speeds := slices.Repeat([]float64{1}, len(jobs))
	return rule.run(ctx, func() float64 {
		for i := 0; i < len(jobs) && ctx.Err() == nil; i++ {
			speed, err := jobs[i].speed(ctx, share)
			if err != nil {
				r.say("warning: warming up %s with %s failed: %v", jobs[i].cell.System, jobs[i].cell.ID, err)
				clock.Pause(ctx, share)
			} else if speed > 0 {
				speeds[i] = speed
			}
		}
		return geometricMean(speeds)
	})
}

// speed runs the job for a time. It returns the rate or, for a paced workload, the inverse of the median latency.
func (j job) speed(ctx context.Context, d time.Duration) (float64, error) {
	workers, err := workload.Workers(ctx, j.target.driver, j.cell.Workload.ForWarmup())
	if err != nil {
		return 0, err
	}
	result := load.Run(ctx, load.Plan{Measure: d, Grace: inFlightTimeout}, workers, load.Window{Begin: func() {}, End: func() {}})
	if j.cell.Workload.Paced() && result.Right > 0 {
		return 1 / result.Latency.Quantile(0.5).Seconds(), result.Broken
	}
	return float64(result.All) / result.Elapsed.Seconds(), result.Broken
}
