package placement

import "time"

const (
	// LimitAfter is how long a saturation must last to set or renew a limit.
	LimitAfter = 40 * time.Second
	// The limits count for twice Limits.MergeAfter at first, and at least for limitMemoryMin, which outlasts the
	// pause between two splits of a growing cluster.
	limitMemoryMin = 90 * time.Second
	// LimitMemoryMax is how long a node reports Pressure.LimitOpsPerSec.
	LimitMemoryMax = 24 * time.Hour
	// If a saturation returns within limitRecurrence after the limits were forgotten, they count limitBackoff times
	// as long. A nightly job that slows the disks is no such return.
	limitRecurrence = 12 * time.Hour
	limitBackoff    = 8
)

// LimitMemory decides for how long the nodes' Pressure.LimitOpsPerSec prevent merges.
//
// After a split has ended the waits, no measurement shows whether their cause has passed too. The meta leader
// therefore forgets the limits, which allows a merge, and backs off if the saturation returns. A backoff in each node
// would start again whenever a merge saturates another node.
type LimitMemory struct {
	keep  time.Duration // How long the limits count after a saturation. It is 0 before the first.
	until time.Duration // When they are forgotten, on the monotonic clock.
}

// Filter notes the saturations in the nodes' latest workloads, and clears the limits in them if those are forgotten.
func (m *LimitMemory) Filter(workloads map[string]*Workload, now, mergeAfter time.Duration) {
	for _, w := range workloads {
		// A new meta leader does not know the age of a limit, and takes it as new.
		if w.Pressure.LimitOpsPerSec > 0 && (w.Saturated() != "" && w.Pressure.Lasted >= LimitAfter || m.keep == 0) {
			m.renew(now, mergeAfter)
		}
	}
	if now >= m.until {
		for _, w := range workloads {
			w.Pressure.LimitOpsPerSec = 0
		}
	}
}

func (m *LimitMemory) renew(now, mergeAfter time.Duration) {
	switch {
	case m.keep == 0 || now > m.until+limitRecurrence:
		m.keep = max(2*mergeAfter, limitMemoryMin)
	case now >= m.until:
		m.keep = min(limitBackoff*m.keep, LimitMemoryMax)
	}
	m.until = now + m.keep
}
