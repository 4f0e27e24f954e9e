package main

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/tests/bench/system"
)

const bytesPerMiB = 1 << 20

// measureIdle looks at all servers at the same time, before any has done work: memory once they have settled, CPU after
// that.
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

// usage reads what each target has used; nil where that cannot be read.
func (b *bench) usage() []*system.Usage {
	out := make([]*system.Usage, len(b.targets))
	for i, t := range b.targets {
		if u, err := t.inst.Usage(); err == nil {
			out[i] = &u
		}
	}
	return out
}

// measureEnd notes the memory after all work.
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

// rest waits until the servers have done what earlier cells have left behind, as a store that merges its tables: whose cell comes next shares
// the machine with all of them. What does not end within ten seconds is part of the measurement.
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

// serversCPU is what all servers that run have used together, as far as it can be read.
func (b *bench) serversCPU() (sum time.Duration) {
	for _, inst := range b.running {
		if u, err := inst.Usage(); err == nil {
			sum += u.CPU
		}
	}
	return sum
}
