package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"kahuna/tests/bench/java"
	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// stableFor is how long a new cluster must keep its layout. It covers two rounds of the planner.
const stableFor = 2500 * time.Millisecond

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
	name    string // as returned by system.Program
	setup   report.Setup
	oneCore bool // as system.System.OneCore
}

// target is a system of a group, with its servers and its driver.
type target struct {
	group  *group
	report *report.Report
	found  *report.System
	inst   *system.Instance
	driver workload.Driver // nil in the parts "fleet" and "growth"
	leader int             // the node that all clients connect to, if the system has them at the leader
	lost   bool            // it has failed, so its remaining cells are skipped
}

// runStage returns a report for each group of the stage, or none if it was interrupted. It stops the stage's servers.
func (b *bench) runStage(ctx context.Context, s stage) []*report.Report {
	if s.groups[0].part == report.Fleet {
		return b.runFleet(ctx, s)
	}
	if s.groups[0].part == report.Growth {
		return b.runGrowth(ctx, s)
	}
	if g := s.groups[0]; g.setup.SyncDelay > 0 {
		// The injector of each node blocks in a system call, where it keeps one of the runtime's processors for up to
		// 10 ms. Without spare processors, the clients and proxies would wait that long.
		procs := runtime.GOMAXPROCS(0)
		runtime.GOMAXPROCS(procs + g.setup.Nodes)
		defer runtime.GOMAXPROCS(procs)
	}
	r := b.newStageRun(s)
	defer r.stop()
	reports := r.setUp(ctx)
	r.grow(ctx)
	r.awaitSpread(ctx)
	rows := r.jobs()
	r.warmUp(ctx, slices.Concat(rows...))
	r.runRounds(ctx, rows)
	r.measureEnd()
	if ctx.Err() != nil {
		return nil
	}
	return reports
}

func (b *bench) newStageRun(s stage) *stageRun {
	return &stageRun{bench: b, stage: s, running: map[serversKey]*system.Instance{}}
}

// setUp starts the servers and loads their keys. It returns an empty report for each group.
func (r *stageRun) setUp(ctx context.Context) (reports []*report.Report) {
	for i := range r.groups {
		reports = append(reports, r.start(ctx, &r.groups[i]))
	}
	r.onEachCluster(ctx, (*target).settle)
	r.measureIdle(ctx)
	r.say("loading the keys")
	r.onEachCluster(ctx, (*target).prepare)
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
	t.inst, err = r.servers(ctx, t.serversKey())
	if err != nil {
		return err
	}
	t.found.Version = t.inst.System.Version(ctx)
	t.found.ReadyMs = milliseconds(t.inst.Ready)
	if t.group.part == report.Fleet || t.group.part == report.Growth {
		return nil
	}
	if t.group.part == report.Java {
		t.driver, err = java.NewDriver(ctx, r.dir, t.found.Name, t.inst.Addrs)
		return err
	}
	if t.group.part == report.Recipes || t.group.part == report.Calls {
		t.driver, err = workload.NewRecipeDriver(t.found.Name, t.inst.Addrs)
		return err
	}
	newDriver := workload.NewDriver
	if t.group.part == report.Cloud {
		newDriver = workload.NewPutDriver
	}
	t.driver, err = newDriver(t.found.Name, workload.Cluster{
		Addrs:      t.inst.Addrs,
		Clusters:   t.group.setup.Clusters,
		Keys:       t.group.setup.Keys,
		ValueBytes: t.group.setup.ValueBytes,
		Leader:     func() string { return t.inst.Addrs[t.leader] },
	})
	return err
}

func (t *target) serversKey() serversKey {
	key := serversKey{system.Program(t.found.Name), t.group.setup, t.group.part == report.Scale}
	if key.name == system.Etcd {
		key.setup.Partitions = 1 // Groups that differ only in Kahuna's partitions share one cluster.
	}
	return key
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
	s.LowPriority = r.lowPriority
	s.MemoryBytes = key.setup.MemoryBytes
	s.SyncDelay = key.setup.SyncDelay
	s.CappedDisks = key.setup.CappedDisks
	s.LogVolume = key.setup.LogVolume
	parent, err := os.MkdirTemp(r.dir, "cluster")
	if err != nil {
		return nil, err
	}
	isKahuna := key.name == system.Kahuna || key.name == system.Baseline
	if key.setup.TLS && isKahuna {
		if err := s.Secure(parent); err != nil {
			return nil, err
		}
	}
	inst, err := system.Start(ctx, s, parent)
	if err != nil {
		return nil, err
	}
	r.running[key] = inst
	return inst, nil
}

// settle waits until a new Kahuna cluster has a stable, balanced layout.
func (t *target) settle(ctx context.Context) error {
	if !t.inst.HasLayout() || t.group.setup.Nodes == 1 {
		return nil
	}
	_, err := t.inst.Balance(ctx, stableFor)
	return err
}

// onEachCluster calls do concurrently with the first target of each cluster. If it fails, all targets of that cluster
// are lost.
func (r *stageRun) onEachCluster(ctx context.Context, do func(*target, context.Context) error) {
	results := map[*system.Instance]*error{}
	var running sync.WaitGroup
	for _, t := range r.targets {
		if !t.lost && results[t.inst] == nil {
			err := new(error)
			results[t.inst] = err
			running.Go(func() { *err = do(t, ctx) })
		}
	}
	running.Wait()
	for _, t := range r.targets {
		if err := results[t.inst]; err != nil && *err != nil && ctx.Err() == nil {
			r.lose(t, *err)
		}
	}
}

// stop stops all systems, even if one fails to stop. It may be called again.
func (r *stageRun) stop() {
	for _, t := range r.targets {
		if t.driver != nil {
			_ = t.driver.Close() // its connections end with the server anyway
		}
	}
	r.targets = nil
	for _, inst := range r.running {
		if err := inst.Stop(); err != nil {
			r.say("warning: removing the data of %s failed: %v", inst.System.Name, err)
		}
	}
	clear(r.running)
}

// prepare writes the keys of the target's cluster.
func (t *target) prepare(ctx context.Context) error {
	if _, err := t.arrange(ctx); err != nil {
		return err
	}
	if d := t.group.setup.Retention; d > 0 && t.inst.HasLayout() {
		if err := t.inst.SetRetention(d); err != nil {
			return fmt.Errorf("set the retention: %w", err)
		}
	}
	if err := t.driver.Prepare(ctx); err != nil {
		return fmt.Errorf("load the keys: %w", err)
	}
	return nil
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
