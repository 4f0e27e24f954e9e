package main

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/tests/bench/system"
)

const (
	bytesPerMiB = 1 << 20
	idleSettle  = 2 * time.Second
	idleMeasure = 5 * time.Second
)

// measureIdle measures the memory and CPU use of all servers before any has done work.
func (r *stageRun) measureIdle(ctx context.Context) {
	if len(r.targets) == 0 {
		return
	}
	defer func() { r.idleShare = r.serversShare(ctx, restLook) }()
	if !r.idle {
		return
	}
	settle, measure := idleSettle, idleMeasure
	if r.options.quick {
		settle, measure = settle/10, measure/10
	}
	r.say("measuring the idle servers for %v", settle+measure)
	if !clock.Pause(ctx, settle) {
		return
	}
	before := r.usage()
	began := time.Now()
	if !clock.Pause(ctx, measure) {
		return
	}
	after := r.usage()
	elapsed := time.Since(began)
	for i, t := range r.targets {
		if before[i] == nil || after[i] == nil {
			continue
		}
		t.found.IdleKnown = true
		t.found.IdleRSSMiB = float64(before[i].RSSBytes) / bytesPerMiB
		t.found.IdleCPUPercent = 100 * float64(after[i].CPU-before[i].CPU) / float64(elapsed)
	}
}

// usage returns each target's resource usage, or nil where it is unavailable.
func (r *stageRun) usage() []*system.Usage {
	out := make([]*system.Usage, len(r.targets))
	for i, t := range r.targets {
		if u, err := t.inst.Usage(); err == nil {
			out[i] = &u
		}
	}
	return out
}

// measureEnd records the memory use after all workloads.
func (r *stageRun) measureEnd() {
	for i, u := range r.usage() {
		if u != nil {
			r.targets[i].found.EndRSSMiB = float64(u.RSSBytes) / bytesPerMiB
		}
	}
}

const (
	restLook  = 250 * time.Millisecond
	restMax   = 10 * time.Second
	restShare = 0.15 // of one core, by all servers, above their idle use
)

// rest waits for background work from earlier cells, such as compactions, because the next cell
// shares the machine with all servers. Work that takes longer than ten seconds becomes part of the
// measurement.
func (r *stageRun) rest(ctx context.Context) { r.awaitIdle(ctx, restLook, restMax) }

// awaitIdle waits until the servers have been idle for the time look, but no longer than limit.
func (r *stageRun) awaitIdle(ctx context.Context, look, limit time.Duration) {
	for range limit / look {
		if r.serversShare(ctx, look) < r.idleShare+restShare {
			return
		}
	}
}

// serversShare returns the share of one core that the servers use during look, or 0 if ctx
// ends.
func (r *stageRun) serversShare(ctx context.Context, look time.Duration) float64 {
	before := r.serversCPU()
	if !clock.Pause(ctx, look) {
		return 0
	}
	return float64(r.serversCPU()-before) / float64(look)
}

// serversCPU returns the total CPU time of the running servers.
func (r *stageRun) serversCPU() (sum time.Duration) {
	for _, inst := range r.running {
		if u, err := inst.Usage(); err == nil {
			sum += u.CPU
		}
	}
	return sum
}
