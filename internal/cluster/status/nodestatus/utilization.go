package nodestatus

import (
	"math"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
)

const (
	cpuHalfLife = 20 * time.Second
	// waitsPerUseMax limits the waits for a core to this multiple of the CPU time. On a crowded machine, even the
	// threads of a nearly idle node wait most of the time, because each wakeup waits.
	waitsPerUseMax = 4
	// routingMemory is how long a request of a client that routes by key counts.
	routingMemory = time.Minute
)

// ledLoad summarizes the loads of the partitions that a node leads.
type ledLoad struct {
	opsPerSec               float64
	applyingMax             float64
	applyingSum, backlogSum float64
}

func (l *ledLoad) add(p *partition.Load) {
	l.opsPerSec += p.OpsPerSec
	l.applyingMax = max(l.applyingMax, p.Applying)
	l.applyingSum, l.backlogSum = l.applyingSum+p.Applying, l.backlogSum+p.Backlog
}

// reading is one input of a utilizationMeter.
type reading struct {
	at           time.Duration // on the monotonic clock
	used, waited time.Duration // as Config.CPU returns them
	cores        int
	led          ledLoad
	routing      bool // as Config.RoutingClients returns it
	// sending and computing are as Config.LeaderWork returns them.
	sending, computing time.Duration
}

// utilizationMeter derives the measures of a placement.Workload from readings. It is safe for concurrent use.
type utilizationMeter struct {
	mu      sync.Mutex
	last    reading // zero before the first
	cpu     float64 // the share of the cores, with a half-life of cpuHalfLife
	used    float64 // as cpu, but without the waits
	current placement.Workload
	// spareAt is the time of the last reading at which the node had capacity to spare.
	spareAt                  time.Duration
	routingUntil, limitUntil time.Duration
	// peaks holds the recent utilizations that no later one has reached, so it is in descending order.
	peaks []peak
}

type peak struct {
	pct uint64
	at  time.Duration
}

func percent(share float64) uint64 { return uint64(math.Round(100 * min(share, 1))) }

// add takes a reading, and forgets the peaks that are older than keep.
func (u *utilizationMeter) add(r reading, keep time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	first := u.last.cores == 0
	var sending, computing float64 // the shares since the last reading
	if passed := (r.at - u.last.at).Seconds(); !first && passed > 0 {
		used := r.used - u.last.used
		// The total can fall, because the waits of a thread that has ended no longer count.
		waited := min(max(0, r.waited-u.last.waited), waitsPerUseMax*used)
		share := (used + waited).Seconds() / passed / float64(r.cores)
		sending = (r.sending - u.last.sending).Seconds() / passed
		computing = (r.computing - u.last.computing).Seconds() / passed / float64(r.cores)
		old := math.Exp2(-passed / cpuHalfLife.Seconds())
		u.cpu = old*u.cpu + (1-old)*min(share, 1)
		u.used = old*u.used + (1-old)*min(used.Seconds()/passed/float64(r.cores), 1)
	}
	u.last = r

	w, p := &u.current, &u.current.Pressure
	w.CPUPct = percent(u.cpu)
	p.Cores, p.ApplyPct, p.BacklogPct = uint64(r.cores), percent(r.led.applyingMax), percent(max(r.led.backlogSum, sending))
	if first || w.UtilizationPct() <= placement.SparePct {
		u.spareAt = r.at
	}
	p.Lasted = r.at - u.spareAt
	if r.routing {
		u.routingUntil = r.at + routingMemory
	}
	p.RoutingClients = r.at < u.routingUntil
	resource := w.Saturated()
	p.LeaderPct = percent(max(sending, computing))
	if resource == placement.CPU { // Its entries may be slow for that reason.
		p.LeaderPct = percent(computing)
	}
	waits := resource == placement.Log || resource == placement.CPU && percent(u.used) <= placement.SparePct
	switch {
	case waits && p.Lasted >= placement.LimitAfter && r.led.opsPerSec >= placement.BusyOpsMin:
		if u.limitUntil-placement.LimitMemoryMax < u.spareAt { // The rate is from an earlier saturation.
			p.LimitOpsPerSec = 0
		}
		// The highest rate counts, because the averages still show a saturation while the load ends.
		p.LimitOpsPerSec, u.limitUntil = max(p.LimitOpsPerSec, uint64(r.led.opsPerSec)), r.at+placement.LimitMemoryMax
	case r.at >= u.limitUntil:
		p.LimitOpsPerSec = 0
	}

	// The planner adds the peaks of two leaders. Their waits for a core would not add up in a merge.
	cpu := u.cpu
	if w.CPUPct <= placement.SparePct {
		cpu = u.used
	}
	latest := peak{percent(max(cpu, r.led.applyingSum, r.led.backlogSum, sending)), r.at}
	u.peaks = slices.DeleteFunc(u.peaks, func(p peak) bool { return p.pct <= latest.pct || r.at-p.at > keep })
	u.peaks = append(u.peaks, latest)
	w.PeakPct = u.peaks[0].pct
}

// read returns a workload without samples and windows.
func (u *utilizationMeter) read() placement.Workload {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.current
}
