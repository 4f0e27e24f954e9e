package main

import (
	"context"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/tests/bench/load"
	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

const (
	// growStep is the time between two looks at the layout of a growing cluster.
	growStep = 10 * time.Second
	// growRest is longer than the planner's pause between two steps.
	growRest = 150 * time.Second
	// spreadMax is longer than the saturation after which the planner spreads the leaders of a small cluster.
	spreadMax = 3 * time.Minute
)

// grows reports whether the target is the cluster of the part "scale" that has default settings.
func (t *target) grows() bool { return t.group.part == report.Scale && t.group.setup.Splits }

// growTime returns for how long a target may need load to choose its layout. A control with several partitions begins with its
// leaders together, and would make the large clusters look better than they are.
func (r *stageRun) growTime(t *target) time.Duration {
	control := t.group.part == report.Scale && t.group.setup.Clusters > 0
	switch {
	case t.grows():
		return r.options.grow
	case control && t.group.setup.Partitions > 1 && !r.options.quick:
		return spreadMax
	}
	return 0
}

// grow keeps the clusters that grow under the load of routed clients until they have chosen their layout.
func (r *stageRun) grow(ctx context.Context) {
	for _, t := range r.targets {
		if r.growTime(t) == 0 || t.lost || !system.Routed(t.found.Name) {
			continue
		}
		if err := r.growTarget(ctx, t); err != nil && ctx.Err() == nil {
			r.lose(t, fmt.Errorf("grow under load: %w", err))
		}
	}
}

// awaitSpread lets a large cluster of the part "scale" rest. When every node first leads a partition, a few nodes still
// hold most replicas.
func (r *stageRun) awaitSpread(ctx context.Context) {
	g := r.groups[0]
	large := g.part == report.Scale && g.setup.Nodes == r.options.scaleNodes
	if large && r.options.rest > 0 {
		r.say("resting for %v", r.options.rest)
		clock.Pause(ctx, r.options.rest)
	}
}

// growLoad returns the workloads that run together while a cluster grows. These are the first of the given ones or, with
// --workloads, all of them with equal shares of the clients.
func (o *options) growLoad(workloads []workload.Workload) (mix []workload.Workload) {
	if o.workloads == nil {
		return workloads[:1]
	}
	for _, w := range workloads {
		w.Clients /= len(workloads)
		mix = append(mix, w)
	}
	return mix
}

// growTarget runs the growLoad until every node leads, the layout rests, or its growTime has passed.
func (r *stageRun) growTarget(ctx context.Context, t *target) error {
	began, changed := time.Now(), time.Now()
	var last system.Layout
	grown := func() bool { return last.Leaders() == len(t.inst.Addrs) && last.Pending == "" }
	for time.Since(began) < r.growTime(t) && time.Since(changed) < growRest && !grown() {
		workers, err := workload.Workers(ctx, t.driver, r.options.growLoad(t.group.workloads)...)
		if err != nil {
			return err
		}
		round := roundOf(load.Run(ctx, load.Plan{Measure: growStep, Grace: inFlightTimeout}, workers, load.Window{Begin: func() {}, End: func() {}}), meter{})
		if round.Validate(); round.Failure != "" {
			return fmt.Errorf("after %v: %s", time.Since(began).Round(time.Second), round.Failure)
		}
		layout, err := t.inst.Layout()
		if err != nil {
			return err
		}
		if !layout.Equal(last) {
			changed, t.report.GrownS = time.Now(), time.Since(began).Seconds()
			r.say("%s: %s: %s", t.found.Name, layout, round.Line())
		}
		last = layout
	}
	return nil
}
