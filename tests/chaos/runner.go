package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"kahuna/tests/chaos/round"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/framework/skew"
	"kahuna/tests/framework/trap"
	"kahuna/tests/workload"
)

// placeMax bounds the time to place all replicas, which a change of members may have left to be moved.
const placeMax = 3 * nemesis.RecoverMax

// retention is the shortest allowed history retention, so that a long run includes MVCC GC.
const retention = 10 * time.Minute

// runner is one chaos run. It is not safe for concurrent use.
type runner struct {
	o        options
	ctx      context.Context
	began    time.Time
	builds   string // directory of the binaries
	cluster  *framework.Cluster
	nemesis  *nemesis.Nemesis
	faults   []nemesis.Fault
	schedule *nemesis.Schedule
	stages   []upgradeStage    // the remaining steps of the upgrade, with --from
	skipped  map[string]string // reasons of the unsupported faults, by name

	round   *round.Round // current or last round
	counts  workload.Counts
	effects map[string]effect   // by fault name
	guards  map[guardSeries]int // the last readings of countGuards
	checked int
	audits  []string
	archive workload.Archive
	written string // value that writeEverywhere wrote last
}

// effect is what happened while a fault was active, alone or in combination.
type effect struct{ changes, failed int }

func newRunner(ctx context.Context, o options) (r *runner, err error) {
	only, err := regexp.Compile(o.only)
	if err != nil {
		return nil, fmt.Errorf("--faults: %w", err)
	}
	r = &runner{
		o:       o,
		ctx:     ctx,
		archive: workload.Archive{Retention: retention},
		counts:  workload.Counts{},
		effects: map[string]effect{},
		guards:  map[guardSeries]int{},
		skipped: map[string]string{},
	}
	if r.builds, err = os.MkdirTemp("", "kahuna-chaos-build-"); err != nil {
		return nil, err
	}
	before, now, err := r.build()
	if err != nil {
		return nil, errors.Join(err, r.close())
	}
	r.began = time.Now()
	r.cluster, err = framework.NewCluster(r.clusterConfig(before, now))
	if err != nil {
		return nil, errors.Join(err, r.close())
	}
	rng := rand.New(rand.NewPCG(o.seed, 0))
	r.nemesis = &nemesis.Nemesis{
		Cluster:     r.cluster,
		Rng:         rng,
		Replication: min(o.replication, o.nodes),
		Lasting:     !o.quick,
		Builds:      [2]string{before, now},
	}
	r.selectFaults(only)
	if len(r.faults) == 0 {
		return nil, errors.Join(fmt.Errorf("--faults: no fault matches %q", o.only), r.close())
	}
	r.schedule = nemesis.NewSchedule(rng, r.faults)
	if o.from != "" {
		r.stages = upgradeStages(before, now)
	}
	return r, nil
}

// clusterConfig describes a cluster that starts with the program before, and may be upgraded to now.
func (r *runner) clusterConfig(before, now string) framework.ClusterConfig {
	o := r.o
	return framework.ClusterConfig{
		Nodes:         o.nodes,
		Spare:         o.spare,
		Program:       before,
		ProgramArgs:   map[string][]string{now: {"--upgrade-finalize", "manual"}},
		DiskBytes:     o.diskMiB << 20,
		Clocks:        !o.quick,
		Traps:         !o.quick,
		Impairable:    !o.quick,
		DistanceMilli: o.distance,
		Stopping:      r.ctx.Done(),
		Args: []string{
			"--partitions", fmt.Sprint(o.partitions),
			"--replication-factor", fmt.Sprint(o.replication),
			"--log-segment-bytes", "8388608",
			"--memtable-bytes", "33554432",
			"--checkpoint-interval-ms", "2000",
			"--disk-reserve-bytes", fmt.Sprint(nemesis.Reserve),
			"--history-retention-ms", fmt.Sprint(retention.Milliseconds()),
		},
	}
}

// selectFaults selects the faults whose names match, and notes those that this run cannot inject.
func (r *runner) selectFaults(only *regexp.Regexp) {
	faults := nemesis.All()
	if r.o.quick {
		faults = nemesis.Basic
	}
	for _, f := range faults {
		switch why := r.unsupported(f); {
		case why != "":
			r.skipped[f.Name] = why
			r.logf("skipping fault: %s: %s", f.Name, why)
		case only.MatchString(f.Name):
			r.faults = append(r.faults, f)
		}
	}
}

func (r *runner) unsupported(f nemesis.Fault) string {
	if f.Name == nemesis.Upgrade && r.o.from != "" {
		return "--from upgrades in stages instead"
	}
	if f.Unsupported == nil {
		return ""
	}
	return f.Unsupported(r.nemesis)
}

// build compiles the two binaries of a rolling upgrade, both with a settable wall clock. That recompiles every package,
// so a quick run gets only the ordinary binary.
func (r *runner) build() (before, now string, err error) {
	if r.o.quick {
		before, err = framework.Build(r.o.root, r.builds)
		return before, "", err
	}
	r.logf("building two binaries with a settable clock; the first time this recompiles the standard library")
	if now, err = r.buildOf(r.o.root, "now"); err != nil {
		return "", "", err
	}
	from := r.o.root
	if r.o.from != "" {
		from = filepath.Join(r.builds, "sources")
		if err := framework.Export(r.ctx, r.o.root, r.o.from, from); err != nil {
			return "", "", err
		}
	}
	before, err = r.buildOf(from, "before")
	return before, now, err
}

// buildOf compiles the tree at root. The hooks for traps fit only the current one.
func (r *runner) buildOf(root, version string) (program string, err error) {
	dir := filepath.Join(r.builds, version)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return "", err
	}
	var hooks map[string]string
	if root == r.o.root {
		if hooks, err = trap.Overlay(root); err != nil {
			return "", err
		}
	}
	return skew.Build(r.ctx, root, dir, version, hooks)
}

func (r *runner) close() (err error) {
	if r.cluster != nil {
		err = r.cluster.Close()
	}
	return errors.Join(err, os.RemoveAll(r.builds))
}

func (r *runner) awaitPlaced() error { return r.cluster.Await(placeMax, r.cluster.Placed) }

// logf prints a progress line.
func (r *runner) logf(format string, args ...any) {
	at := time.Duration(0)
	if !r.began.IsZero() {
		at = time.Since(r.began)
	}
	fmt.Printf("[%3d:%02d] %s\n", int(at.Minutes()), int(at.Seconds())%60, fmt.Sprintf(format, args...))
}

// auditEvery is the number of rounds between audits of the stored data. A run also ends with one.
const auditEvery = 3

// rounds runs rounds until the time is up.
func (r *runner) rounds() error {
	atStart, err := r.logged()
	if err != nil {
		return err
	}
	end := r.began.Add(time.Duration(r.o.minutes * float64(time.Minute)))
	for k := 1; time.Now().Before(end) || k == 1 || len(r.stages) > 0; k++ {
		if err := r.runRound(k, end); err != nil {
			return fmt.Errorf("round %d: %w", k, err)
		}
		if k%auditEvery == 0 && time.Now().Before(end) {
			if err := r.audit(); err != nil {
				return err
			}
		}
	}
	if err := r.audit(); err != nil {
		return err
	}
	for _, i := range r.cluster.Members() {
		if err := r.cluster.Stop(i); err != nil {
			return err
		}
	}
	atEnd, err := r.logged()
	if err != nil {
		return err
	}
	for what, n := range atEnd {
		r.counts[what] = n - atStart[what]
	}
	return r.counts.AtLeast(r.minimums())
}

// report prints the injected faults and what was checked.
func (r *runner) report(outcome string) {
	injected := 0
	var faults, rest []string
	for _, what := range slices.Sorted(maps.Keys(r.counts)) {
		if name, is := strings.CutPrefix(what, "fault: "); is {
			injected += r.counts[what]
			e := r.effects[name]
			faults = append(faults, fmt.Sprintf("  %4d  %-42s %4d leader changes, %5d failed calls",
				r.counts[what], name, e.changes, e.failed))
		} else if !strings.HasPrefix(what, "acked by") {
			rest = append(rest, fmt.Sprintf("  %7d  %s", r.counts[what], what))
		}
	}
	fmt.Printf("\nFaults injected:\n%s\n", strings.Join(faults, "\n"))
	for _, name := range slices.Sorted(maps.Keys(r.skipped)) {
		fmt.Printf("     0  %s: %s\n", name, r.skipped[name])
	}
	fmt.Printf("\nObserved and checked:\n%s\n", strings.Join(rest, "\n"))
	for _, a := range r.audits {
		fmt.Println(" ", a)
	}
	fmt.Printf("  longest outage of a node that should have been available: %.1f s, %s\n", r.nemesis.Longest.Took.Seconds(), r.nemesis.Longest.When)
	fmt.Printf("\n%s: seed %d, %v, %d faults, %d operations checked, %d audits\n",
		outcome, r.o.seed, time.Since(r.began).Round(time.Second), injected, r.checked, len(r.audits))
}
