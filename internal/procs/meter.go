package procs

import (
	"runtime/metrics"
	"syscall"
	"time"
)

// load is what the process did in a window.
type load struct {
	runs    float64 // of goroutines, per second
	cpu     float64 // processors in use, on average
	waiting float64 // goroutines that waited for a processor, on average
	paging  bool    // a mapped file had to be read from disk, which keeps a processor without using it
}

// totals are counted from the start of the process.
type totals struct {
	at     time.Time
	runs   float64
	cpu    time.Duration
	waited float64 // seconds
	faults int64
}

// sampled is of how many runs of a goroutine Go times one (runtime.gTrackingPeriod).
const sampled = 8

type meter struct {
	latencies []metrics.Sample
	last      totals
}

func newMeter() *meter {
	m := &meter{latencies: []metrics.Sample{{Name: "/sched/latencies:seconds"}}}
	m.last = m.totals()
	return m
}

// read is the load since the call before.
func (m *meter) read() load {
	from, to := m.last, m.totals()
	m.last = to
	seconds := to.at.Sub(from.at).Seconds()
	return load{
		runs:    (to.runs - from.runs) / seconds,
		cpu:     (to.cpu - from.cpu).Seconds() / seconds,
		waiting: (to.waited - from.waited) / seconds, // Little's law
		paging:  to.faults > from.faults,
	}
}

func (m *meter) totals() totals {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for wrong arguments
	t := totals{at: time.Now(), cpu: time.Duration(u.Utime.Nano() + u.Stime.Nano()), faults: int64(u.Majflt)}
	metrics.Read(m.latencies)
	h := m.latencies[0].Value.Float64Histogram()
	for i, n := range h.Counts {
		t.runs += sampled * float64(n)
		t.waited += sampled * float64(n) * max(0, h.Buckets[i])
	}
	return t
}
