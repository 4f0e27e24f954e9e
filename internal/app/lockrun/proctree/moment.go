package proctree

import "time"

const (
	// tick is the unit of the start times in the process table.
	tick = 10 * time.Millisecond
	// Two PIDs show the order of their processes if these are at most nearTicks and nearPIDs apart.
	// Otherwise the PIDs may have wrapped around.
	nearTicks = 20
	nearPIDs  = 10000
)

// Moment is a position in the order in which processes start. A trap starts its processes within one
// tick of the signal, so the time alone is too coarse. The zero moment is unknown: no process starts before or after it.
type Moment struct {
	Ticks   int64 // since boot
	LastPID int   // the PID that the kernel has assigned last, or 0 if only the time is known
}

func (m Moment) known() bool { return m.Ticks > 0 }

// minus returns the moment d before m.
func (m Moment) minus(d time.Duration) Moment { return Moment{Ticks: m.Ticks - int64(d/tick)} }

// since returns the time from earlier to m.
func (m Moment) since(earlier Moment) time.Duration {
	return time.Duration(m.Ticks-earlier.Ticks) * tick
}

func (r descendant) startedAfter(m Moment) bool {
	ticks, pids := r.began-m.Ticks, r.pid-m.LastPID
	near := max(ticks, -ticks) <= nearTicks && max(pids, -pids) <= nearPIDs
	if m.LastPID != 0 && near {
		return pids > 0
	}
	return m.known() && ticks > 0
}

func (r descendant) startedBefore(m Moment) bool { return m.known() && !r.startedAfter(m) }
