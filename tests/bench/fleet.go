package main

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"kahuna/client"
	"kahuna/internal/base/clock"
	"kahuna/tests/bench/fleet"
	"kahuna/tests/bench/load"
	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
)

// startsPerTTL is the most instances that start within one TTL. The starts take whole TTLs, so that the periodic
// requests of the instances are spread evenly.
const startsPerTTL = 1500

// fleetGCPercent makes this process collect its garbage rarely. A collection delays all instances together for up to a
// second, which the processes of a real fleet would not see.
const fleetGCPercent = 500

// fleetRun is a stage of the part "fleet", which has one system and one cell.
type fleetRun struct {
	*stageRun
	target *target
	cell   *report.Cell
	dialer fleet.Dialer // of Kahuna's clients
	fleet  *fleet.Fleet
	// filesBefore is the number of open files of this process without the fleet.
	filesBefore int
	// grownBytes is the resident memory that all nodes have gained during the start of the fleet.
	grownBytes int64
}

// runFleet is runStage for the part "fleet".
func (b *bench) runFleet(ctx context.Context, s stage) []*report.Report {
	defer debug.SetGCPercent(debug.SetGCPercent(fleetGCPercent))
	r := b.newStageRun(s)
	defer r.stop()
	out := r.start(ctx, &r.groups[0])
	for _, t := range r.targets {
		id := t.group.workloads[0].ID
		f := &fleetRun{stageRun: r, target: t, cell: &report.Cell{System: t.found.Name, ID: id, Title: id, Clients: out.Instances}}
		out.Cells = append(out.Cells, f.cell)
		if err := f.run(ctx); err != nil && ctx.Err() == nil {
			r.lose(t, errors.Join(f.dialer.Err(), fmt.Errorf("%s: %w", id, err)))
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return []*report.Report{out}
}

// run starts the fleet, and measures it while it is idle or during a fault.
func (r *fleetRun) run(ctx context.Context) error {
	if err := r.target.settle(ctx); err != nil {
		return err
	}
	if r.cell.ID != report.FleetIdle {
		return r.runFault(ctx)
	}
	if err := r.startFleet(ctx); err != nil {
		return err
	}
	defer r.fleet.Stop()
	for range r.rounds {
		if err := r.idleRound(ctx); err != nil {
			return err
		}
	}
	r.measureEnd()
	return nil
}

// startFleet starts the instances and warms the system up. The caller must stop r.fleet.
func (r *fleetRun) startFleet(ctx context.Context) error {
	before, err := r.target.inst.Usage()
	if err != nil {
		return err
	}
	r.filesBefore, err = fleet.OpenFiles()
	if err != nil {
		return err
	}
	size := r.options.instances
	window := r.shortened(fleet.TTL * time.Duration((size+startsPerTTL-1)/startsPerTTL))
	r.say("%s: starting %d instances within %v", r.cell.System, size, window)
	r.fleet, err = fleet.Start(ctx, r.connector(), size, window)
	if err != nil {
		return err
	}
	after, err := r.target.inst.Usage()
	if err != nil {
		r.fleet.Stop()
		return err
	}
	r.grownBytes = after.RSSBytes - before.RSSBytes
	rule := warmupRuleOf(r.cell.System, r.options.warmup)
	warmup := min(max(rule.least, fleet.TTL), rule.most)
	r.say("%s: warming up for %v", r.cell.System, warmup)
	r.writeBeside(ctx, warmup) // The rounds report a failure that lasts.
	return nil
}

func (r *fleetRun) connector() fleet.Connect {
	inst := r.target.inst
	switch r.cell.System {
	case system.Etcd:
		return fleet.Etcd(inst.Addrs)
	case system.ZooKeeper:
		return fleet.ZooKeeper(inst.Addrs)
	}
	credentials := inst.System.Credentials
	return fleet.Kahuna(client.Options{Addrs: inst.Addrs, Spread: r.options.spread, Dial: r.dialer.Dial,
		TLS: credentials.TLS, Password: credentials.Password})
}

// shortened returns d, or a tenth of it with --quick.
func (r *fleetRun) shortened(d time.Duration) time.Duration {
	if r.options.quick {
		return d / 10
	}
	return d
}

func (r *fleetRun) writeBeside(ctx context.Context, d time.Duration) load.Result {
	return r.fleet.WriteBeside(ctx, load.Plan{Warmup: r.measure / 8, Measure: d, Grace: inFlightTimeout, Rate: r.target.group.setup.Rate})
}

// idleRound measures the nodes while nothing changes, and then the latency of other writes.
func (r *fleetRun) idleRound(ctx context.Context) error {
	used, err := measureNodes(ctx, r.target.inst, r.measure)
	if err != nil {
		return err
	}
	files, err := fleet.OpenFiles()
	if err != nil {
		return err
	}
	round := roundOf(r.writeBeside(ctx, r.measure), meter{})
	size := float64(r.options.instances)
	for _, share := range used.cpu {
		round.Metrics[report.NodesCPUPercent] += 100 * share
	}
	round.Metrics[report.BusiestCPUPercent] = 100 * slices.Max(used.cpu)
	if used.written != nil {
		round.Metrics[report.NodeWrittenKB] = *used.written / 1000
	}
	round.Metrics[report.Connections] = float64(files-r.filesBefore) / size
	round.Metrics[report.InstanceKiB] = float64(r.grownBytes) / 1024 / size
	r.finishRound(ctx, round)
	return nil
}

// finishRound times a change, and adds the round to the cell. Any loss fails the round.
func (r *fleetRun) finishRound(ctx context.Context, round report.Round) {
	took, changeErr := r.fleet.Change(ctx)
	if ctx.Err() != nil {
		return
	}
	if changeErr == nil {
		round.Metrics[report.ChangeMs] = milliseconds(took)
	}
	losses := r.fleet.Losses()
	round.Metrics[report.LostSessions] = float64(losses.Sessions)
	round.Metrics[report.LostLeaderships] = float64(losses.Leaderships)
	round.Metrics[report.InstanceErrors] = float64(losses.Errors)
	if err := errors.Join(r.dialer.Err(), losses.Err(), changeErr); err != nil {
		round.Failure = err.Error()
	}
	round = r.cell.Add(round)
	r.say("%s: %s: %s", r.cell.System, r.cell.ID, round.FleetLine())
}

// pause waits for d, and returns an error if ctx has ended.
func pause(ctx context.Context, d time.Duration) error {
	clock.Pause(ctx, d)
	return ctx.Err()
}
