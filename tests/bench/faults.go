package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"kahuna/tests/bench/cgroup"
	"kahuna/tests/bench/fleet"
	"kahuna/tests/bench/report"
)

// The faults of the part "fleet", as named in --faults.
const (
	faultKill    = "kill"
	faultFreeze  = "freeze"
	faultRestart = "restart"
	faultCPU     = "cpu"
)

var allFaults = []string{faultKill, faultFreeze, faultRestart, faultCPU}

const (
	// faultTime is the duration of a freeze and of a CPU shortage.
	faultTime = 30 * time.Second
	// restartPause is the time between the readiness of one node and the shutdown of the next.
	restartPause = 5 * time.Second
	// recoveryTime follows each fault. It exceeds the TTL, so that the clients have reported every loss.
	recoveryTime = fleet.TTL + 5*time.Second
)

// runFault starts the fleet, and measures what it loses in the cell's fault.
func (r *fleetRun) runFault(ctx context.Context) error {
	inject, err := r.prepareFault(ctx)
	if err != nil {
		return err
	}
	if err := r.startFleet(ctx); err != nil {
		return err
	}
	defer r.fleet.Stop()
	idle, err := measureNodes(ctx, r.target.inst, r.measure)
	if err != nil {
		return err
	}
	if err := r.fleet.Losses().Err(); err != nil {
		return fmt.Errorf("before the fault: %w", err)
	}
	r.say("%s: injecting the fault %s", r.cell.System, r.cell.ID)
	opened := r.dialer.Opened()
	if err := inject(idle); err != nil {
		return err
	}
	if err := pause(ctx, r.shortened(recoveryTime)); err != nil {
		return err
	}
	size := float64(r.options.instances)
	r.finishRound(ctx, report.Round{Metrics: report.Metrics{
		report.Operations:     size, // each instance receives one change
		report.NewConnections: float64(r.dialer.Opened()-opened) / size,
	}})
	if r.cell.ID == faultKill {
		return nil
	}
	return r.target.inst.Exited()
}

// prepareFault returns the function that injects the cell's fault. It fails early on a machine that cannot do that.
func (r *fleetRun) prepareFault(ctx context.Context) (func(idle nodeRates) error, error) {
	switch r.cell.ID {
	case faultKill:
		return func(nodeRates) error { return r.killLeader(ctx) }, nil
	case faultFreeze:
		return func(nodeRates) error { return r.freezeLeader(ctx) }, nil
	case faultRestart:
		return func(nodeRates) error { return r.restartNodes(ctx) }, nil
	}
	groups, err := r.target.inst.CPUGroups()
	return func(idle nodeRates) error { return r.limitCPU(ctx, groups, idle.cpu) }, err
}

func (r *fleetRun) killLeader(ctx context.Context) error {
	leader, err := r.target.inst.LeaseLeader(ctx)
	if err != nil {
		return err
	}
	return r.target.inst.Signal(leader, syscall.SIGKILL)
}

func (r *fleetRun) freezeLeader(ctx context.Context) error {
	inst := r.target.inst
	leader, err := inst.LeaseLeader(ctx)
	if err != nil {
		return err
	}
	if err := inst.Signal(leader, syscall.SIGSTOP); err != nil {
		return err
	}
	if err := pause(ctx, r.shortened(faultTime)); err != nil {
		return err
	}
	return inst.Signal(leader, syscall.SIGCONT)
}

func (r *fleetRun) restartNodes(ctx context.Context) error {
	for n := range r.target.inst.Addrs {
		if err := r.target.inst.Restart(ctx, n); err != nil {
			return fmt.Errorf("restart node %d: %w", n, err)
		}
		if err := pause(ctx, r.shortened(restartPause)); err != nil {
			return err
		}
	}
	return nil
}

// limitCPU limits each node to --cpu-percent of its idle share of a core during faultTime.
func (r *fleetRun) limitCPU(ctx context.Context, groups []*cgroup.Group, idle []float64) error {
	for n, g := range groups {
		if err := g.LimitCPU(idle[n] * float64(r.options.cpuPercent) / 100); err != nil {
			return fmt.Errorf("limit the CPU time of node %d: %w; use a kernel with CONFIG_CFS_BANDWIDTH", n, err)
		}
	}
	limited, err := measureNodes(ctx, r.target.inst, r.shortened(faultTime))
	// The limits end even after an error, because a limited process takes long to exit.
	for _, g := range groups {
		err = errors.Join(err, g.UnlimitCPU())
	}
	if err == nil {
		r.say("%s: the nodes used %.3f of a core while idle, and %.3f under the limit", r.cell.System, idle, limited.cpu)
	}
	return err
}
