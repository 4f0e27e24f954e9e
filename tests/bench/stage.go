package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

const (
	// loadProgressInterval is the time between progress lines while keys are loaded.
	loadProgressInterval = 10 * time.Second
	// stableFor is how long a new cluster must keep its layout. It covers two rounds of the planner.
	stableFor = 2500 * time.Millisecond
)

// stageRun is a stage whose servers are running.
type stageRun struct {
	*bench
	stage
	running map[serversKey]*system.Instance
	targets []*target
	// idleShare is the share of one core that all servers use before the first cell.
	idleShare float64
	// busy is set if the latest load may have left background work, which only Kahuna has much of.
	busy bool
}

// serversKey identifies the servers that several targets of a stage may share.
type serversKey struct {
	name    string // as returned by system.Servers
	setup   report.Setup
	oneCore bool // as system.System.OneCore
}

// target is a system of a group, with its servers and its driver.
type target struct {
	group  *group
	report *report.Report
	found  *report.System
	inst   *system.Instance
	driver workload.Driver
	leader int  // the node that all clients connect to, if the system has them at the leader
	lost   bool // it has failed, so its remaining cells are skipped
}

// runStage returns a report for each group of the stage. It stops the stage's servers.
func (b *bench) runStage(ctx context.Context, s stage) (reports []*report.Report, err error) {
	r := b.newStageRun(s)
	defer func() { err = errors.Join(err, r.stop()) }()
	reports = r.setUp(ctx)
	r.grow(ctx)
	r.runRounds(ctx)
	r.measureEnd()
	return reports, ctx.Err()
}

func (b *bench) newStageRun(s stage) *stageRun {
	return &stageRun{bench: b, stage: s, running: map[serversKey]*system.Instance{}}
}

// setUp starts the servers and loads their keys. It returns an empty report for each group.
func (r *stageRun) setUp(ctx context.Context) (reports []*report.Report) {
	for i := range r.groups {
		reports = append(reports, r.start(ctx, &r.groups[i]))
	}
	r.settle(ctx)
	r.measureIdle(ctx)
	r.prepare(ctx)
	r.busy = true
	return reports
}

// start starts the installed systems one at a time, so that their start-up times are comparable.
func (r *stageRun) start(ctx context.Context, g *group) *report.Report {
	out := &report.Report{Part: g.part, Setup: g.setup, Rounds: r.rounds, SecondsS: r.measure.Seconds()}
	r.say("%s: %s", g.part, g.setup)
	for _, name := range g.systems {
		if ctx.Err() != nil {
			break
		}
		t := &target{group: g, report: out, found: &report.System{Name: name}}
		out.Systems = append(out.Systems, t.found)
		switch err := r.startTarget(ctx, t); {
		case errors.Is(err, errMissing):
			t.found.Skipped = err.Error()
			r.say("%s: skipped: %v", name, err)
		case err != nil:
			r.lose(t, err)
		default:
			r.targets = append(r.targets, t)
			r.say("%s: ready after %d ms: %s", name, t.inst.Ready.Milliseconds(), t.found.Version)
		}
	}
	return out
}

func (r *stageRun) startTarget(ctx context.Context, t *target) (err error) {
	t.inst, err = r.servers(ctx, serversKey{system.Servers(t.found.Name), t.group.setup, t.group.part == report.Scale})
	if err != nil {
		return err
	}
	t.found.Version = t.inst.System.Version(ctx)
	t.found.ReadyMs = milliseconds(t.inst.Ready)
	if t.group.part == report.Recipes {
		t.driver, err = workload.NewRecipeDriver(t.found.Name, t.inst.Addrs)
		return err
	}
	last := time.Now()
	t.driver, err = workload.NewDriver(t.found.Name, workload.Cluster{
		Addrs:    t.inst.Addrs,
		Clusters: t.group.setup.Clusters,
		Keys:     t.group.setup.Keys,
		Leader:   func() string { return t.inst.Addrs[t.leader] },
		Prepared: func(done int) {
			if time.Since(last) >= loadProgressInterval && t.group.setup.Keys > workload.Keys {
				last = time.Now()
				r.say("%s: %d of %d keys loaded", t.found.Name, done, t.group.setup.Keys)
			}
		},
	})
	return err
}

// servers starts a system's servers unless they are running.
func (r *stageRun) servers(ctx context.Context, key serversKey) (*system.Instance, error) {
	if inst := r.running[key]; inst != nil {
		return inst, nil
	}
	s, err := r.find(ctx, key.name)
	if err != nil {
		return nil, err
	}
	s.Name, s.Nodes, s.Partitions = key.name, key.setup.Nodes*max(1, key.setup.Clusters), key.setup.Partitions
	s.Clusters, s.OneCore = key.setup.Clusters, key.oneCore
	s.NoSplits, s.RoundTrip = !key.setup.Splits, key.setup.RoundTrip
	if system.HasTwoPartitions(key.name) {
		s.Partitions = 2
	}
	parent, err := os.MkdirTemp(r.dir, "cluster")
	if err != nil {
		return nil, err
	}
	inst, err := system.Start(ctx, s, parent)
	if err != nil {
		return nil, err
	}
	r.running[key] = inst
	return inst, nil
}

// settle waits concurrently until each new Kahuna cluster has a stable, balanced layout.
func (r *stageRun) settle(ctx context.Context) {
	results := map[*system.Instance]*error{}
	var waiting sync.WaitGroup
	for key, inst := range r.running {
		if inst.HasLayout() && key.setup.Nodes > 1 {
			err := new(error)
			results[inst] = err
			waiting.Go(func() { _, *err = inst.Balance(ctx, stableFor) })
		}
	}
	waiting.Wait()
	for _, t := range r.targets {
		if err := results[t.inst]; err != nil && *err != nil && ctx.Err() == nil {
			r.lose(t, *err)
		}
	}
}

// stop stops all systems, even if one fails to stop. It may be called again.
func (r *stageRun) stop() error {
	for _, t := range r.targets {
		_ = t.driver.Close() // its connections end with the server anyway
	}
	r.targets = nil
	var errs []error
	for _, inst := range r.running {
		errs = append(errs, inst.Stop())
	}
	clear(r.running)
	return errors.Join(errs...)
}

// prepare writes the keys of each cluster once.
func (r *stageRun) prepare(ctx context.Context) {
	loaded := map[*system.Instance]bool{}
	for _, t := range r.targets {
		if t.lost || loaded[t.inst] {
			continue
		}
		began := time.Now()
		_, err := t.arrange(ctx)
		if err == nil {
			err = t.driver.Prepare(ctx)
		}
		if err != nil && ctx.Err() == nil {
			r.lose(t, fmt.Errorf("load the keys: %w", err))
		}
		if loaded[t.inst] = err == nil; err == nil && t.group.setup.Keys > workload.Keys {
			r.say("%s: loaded %d keys in %.1f s", t.found.Name, t.group.setup.Keys, time.Since(began).Seconds())
		}
	}
}

// arrange waits until a Kahuna cluster is balanced, or only placed if it chooses its own partitions. It directs
// clients that belong at the leader to the current one, and returns the layout. It returns nil for other systems.
func (t *target) arrange(ctx context.Context) (*system.Layout, error) {
	if !t.inst.HasLayout() {
		return nil, nil
	}
	if t.grows() {
		layout, err := t.inst.Placed(ctx)
		return &layout, err
	}
	layout, err := t.inst.Balance(ctx, 0)
	if err == nil && system.AtLeader(t.found.Name) {
		t.leader, err = layout.Leader()
	}
	return &layout, err
}

// lose removes the target from the run.
func (r *stageRun) lose(t *target, why error) {
	t.lost = true
	t.found.Failure = why.Error()
	r.say("%s: FAILED: %v", t.found.Name, why)
}
