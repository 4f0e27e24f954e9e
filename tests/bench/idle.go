package main

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/tests/bench/system"
)

const bytesPerMiB = 1 << 20

// measureIdle measures the memory and CPU use of all servers before any has done work.
func (b *bench) measureIdle(ctx context.Context) {
	if len(b.targets) == 0 {
		return
	}
	settle, measure := idleSettle, idleMeasure
	if b.options.quick {
		settle, measure = settle/10, measure/10
	}
	b.say("looking at the idle servers for %v", settle+measure)
	if !clock.Pause(ctx, settle) {
		return
	}
	before := b.usage()
	began := time.Now()
	if !clock.Pause(ctx, measure) {
		return
	}
	after := b.usage()
	elapsed := time.Since(began)
	for i, t := range b.targets {
		if before[i] == nil || after[i] == nil {
			continue
		}
		t.found.IdleKnown = true
		t.found.IdleRSSMiB = float64(before[i].RSSBytes) / bytesPerMiB
		t.found.IdleCPUPercent = 100 * float64(after[i].CPU-before[i].CPU) / float64(elapsed)
	}
}

// usage returns each target's resource usage, or nil where it is unavailable.
func (b *bench) usage() []*system.Usage {
	out := make([]*system.Usage, len(b.targets))
	for i, t := range b.targets {
		if u, err := t.inst.Usage(); err == nil {
			out[i] = &u
		}
	}
	return out
}

// measureEnd records the memory use after all workloads.
func (b *bench) measureEnd() {
	for i, u := range b.usage() {
		if u != nil {
			b.targets[i].found.EndRSSMiB = float64(u.RSSBytes) / bytesPerMiB
		}
	}
}

const (
	restLook  = 200 * time.Millisecond
	restLooks = 50
	restShare = 0.25 // of one core, by all servers
)

// rest waits for background work from earlier cells, such as compactions, because the next cell
// shares the machine with all servers. Work that takes longer than ten seconds becomes part of the
// measurement.
func (b *bench) rest(ctx context.Context) {
	before := b.serversCPU()
	for range restLooks {
		if !clock.Pause(ctx, restLook) {
			return
		}
		now := b.serversCPU()
		if float64(now-before) < restShare*float64(restLook) {
			return
		}
		before = now
	}
}

// serversCPU returns the total CPU time of the running servers.
func (b *bench) serversCPU() (sum time.Duration) {
	for _, inst := range b.running {
		if u, err := inst.Usage(); err == nil {
			sum += u.CPU
		}
	}
	return sum
}
