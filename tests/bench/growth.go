package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"kahuna/tests/bench/growth"
	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

const (
	growthPartitions = 4 // of a cluster with several nodes
	// growthLook is how long the servers must be idle before their background work counts as ended.
	growthLook = 50 * time.Millisecond
	// growthRestMax bounds the wait for the end of that work.
	growthRestMax = time.Minute
	// growthLongRun is the duration from which a single run needs no further rounds.
	growthLongRun = time.Second
)

// growthStages returns a stage for each cluster size, data set and size, so that each gets new servers.
func (o *options) growthStages() (stages []stage) {
	for _, nodes := range o.nodes {
		setup := report.Setup{Nodes: nodes, Partitions: 1}
		if nodes > 1 {
			setup.Partitions = growthPartitions
		}
		for _, set := range growth.DataSets {
			g := o.growthGroup(set, setup)
			for _, size := range []int{o.size, report.GrowthFactor * o.size} {
				g.setup.Keys = size
				g.systems = slices.Clone(g.systems) // The caller filters each stage's systems in place.
				stages = append(stages, stage{rounds: 3, measure: 100 * time.Millisecond, groups: []group{g}})
			}
		}
	}
	return stages
}

// growthGroup returns the selected jobs of a data set, and the systems that have any of them.
func (o *options) growthGroup(set growth.DataSet, setup report.Setup) group {
	g := group{part: report.Growth, setup: setup}
	var jobs []growth.Job
	for _, j := range set.Jobs {
		if o.workloads == nil || o.workloads.MatchString(j.Name) {
			jobs = append(jobs, j)
			g.workloads = append(g.workloads, workload.Workload{ID: j.Name})
		}
	}
	for _, name := range o.included(system.Kahuna, system.Baseline, system.Redis, system.Etcd) {
		supportsSetup := setup.Nodes == 1 || name != system.Redis
		if supportsSetup && slices.ContainsFunc(jobs, func(j growth.Job) bool { return j.RunsOn(name) }) {
			g.systems = append(g.systems, name)
		}
	}
	return g
}

// growthRun is a stage of the part "growth", which has one data set at one size.
type growthRun struct{ *stageRun }

// runGrowth is runStage for the part "growth".
func (b *bench) runGrowth(ctx context.Context, s stage) []*report.Report {
	r := growthRun{b.newStageRun(s)}
	defer r.stop()
	g := &r.groups[0]
	out := r.start(ctx, g)
	r.onEachCluster(ctx, (*target).settle)
	set := growth.DataSetOf(g.workloads[0].ID)
	for _, t := range r.targets {
		if t.lost {
			continue
		}
		if err := r.runDataSet(ctx, t, set); err != nil && ctx.Err() == nil {
			r.lose(t, err)
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return []*report.Report{out}
}

// runDataSet loads the data set into the target, and measures the selected jobs on it.
func (r growthRun) runDataSet(ctx context.Context, t *target, set growth.DataSet) error {
	node, err := t.follower(ctx)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(r.dir, "growth")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	env := growth.NewEnv(ctx, growth.Target{System: t.found.Name, Program: t.inst.System.Program, Listen: t.inst.Listen[node],
		Size: t.group.setup.Keys, Dir: dir, Source: func() (string, error) { return r.importSource(ctx) }})
	defer env.Close()
	for _, j := range set.Jobs {
		selected := slices.ContainsFunc(t.group.workloads, func(w workload.Workload) bool { return w.ID == j.Name })
		if !selected || !j.RunsOn(t.found.Name) {
			continue
		}
		cell := &report.Cell{System: t.found.Name, ID: j.Name, Title: j.Name, Unit: j.Unit}
		t.report.Cells = append(t.report.Cells, cell)
		err := env.Prepare(set, j)
		if err == nil {
			err = r.runRounds(ctx, job{t, cell}, env, j)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, growth.ErrUnavailable), errors.Is(err, errMissing):
			cell.Skipped = err.Error()
			r.say("%-30s %-8s skipped: %v", j.Name, cell.System, err)
		case err != nil:
			r.say("%-30s %-8s %s", j.Name, cell.System, cell.Add(report.Round{Failure: err.Error()}).Line())
		default:
			r.say("%-30s %-8s %10.2f us per %s", j.Name, cell.System, cell.Median[report.UnitCost], j.Unit)
		}
		if err := t.inst.Exited(); err != nil {
			return err
		}
	}
	return nil
}

// runRounds adds the rounds of a prepared job to its cell.
func (r growthRun) runRounds(ctx context.Context, at job, env *growth.Env, j growth.Job) error {
	r.awaitBackgroundWork(ctx)
	var profiling sync.WaitGroup
	defer profiling.Wait()
	profiling.Go(func() { r.profile(ctx, at, time.Duration(r.rounds)*r.measure, "all") })
	for range r.rounds {
		before, err := at.target.inst.Usage()
		if err != nil {
			return err
		}
		var total growth.Result
		began := time.Now()
		for more := true; more; more = !j.Once && !r.options.quick && time.Since(began) < r.measure {
			result, err := env.Run(j)
			if err != nil {
				return err
			}
			total.Units += result.Units
			total.ClientCPU += result.ClientCPU
		}
		elapsed := time.Since(began)
		if !j.Foreground {
			r.awaitBackgroundWork(ctx)
		}
		after, err := at.target.inst.Usage()
		if err != nil {
			return err
		}
		units := float64(total.Units)
		serverCPU := after.CPU - before.CPU
		cost := serverCPU + total.ClientCPU
		at.cell.Add(report.Round{Metrics: report.Metrics{report.Operations: units, report.UnitCost: microseconds(cost) / units,
			report.ServerCPU: microseconds(serverCPU) / units, report.ClientCPU: microseconds(total.ClientCPU) / units}})
		if j.Once || elapsed > r.measure+growthLongRun {
			break
		}
	}
	return nil
}

func (r growthRun) awaitBackgroundWork(ctx context.Context) {
	if !r.options.quick {
		r.awaitIdle(ctx, growthLook, growthRestMax)
	}
}

// importSource returns the address of a Redis server that no target uses, and starts it on the first call.
func (r growthRun) importSource(ctx context.Context) (string, error) {
	inst, err := r.servers(ctx, serversKey{name: system.Redis, setup: report.Setup{Nodes: 1}})
	if err != nil {
		return "", err
	}
	return inst.Addrs[0], nil
}

// follower returns a node that does not lead, or the only node.
func (t *target) follower(ctx context.Context) (int, error) {
	nodes := len(t.inst.Addrs)
	if nodes == 1 {
		return 0, nil
	}
	if !t.inst.HasLayout() {
		leader, err := workload.EtcdLeader(t.inst.Addrs)
		return (slices.Index(t.inst.Addrs, leader) + 1) % nodes, err
	}
	layout, err := t.arrange(ctx)
	if err != nil {
		return 0, err
	}
	led := make([]int, nodes)
	for _, p := range layout.Partitions {
		led[p.Leader]++
	}
	return slices.Index(led, slices.Min(led)), nil
}
