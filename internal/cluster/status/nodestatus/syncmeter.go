package nodestatus

import (
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/raftgroup/wal"
)

const (
	// syncWindow is the number of readings that a syncMeter keeps, one for each PollInterval. syncReadingsMin of them
	// must have seen a sync. The TSO's bound makes even an idle node sync about every two seconds.
	syncWindow      = 10
	syncReadingsMin = 3
	// A disk is slow if its syncs take slowFactor times as long as those of most nodes.
	slowFactor = 5
	// slowFor is how long a disk counts as slow after it was last found slow. It prevents flapping.
	slowFor = time.Minute
	// A disk that is not slow is slower if its syncs take slowerSync, and slowerFactor times as long as those of most nodes.
	// That must hold in slowerReadings more readings than it does not. The verdict then lasts for slowerFor, so a noisy
	// disk does not get its leaderships back in each quiet period.
	slowerSync     = 15 * time.Millisecond
	slowerFactor   = 4
	slowerReadings = 15
	slowerFor      = 15 * time.Minute
	// A sync is attributed to the disk only if it takes cpuWaitFactor times as long as the wait for a CPU.
	cpuWaitFactor = 4
)

// diskSpeed is what a node publishes about its log syncs.
//
// The duration of a sync is an interval. Both ends are the same for a steady disk. After a change, one end follows the
// latest sync and the other the median. A node compares its own lower end with the upper ends of the others, so no
// node appears slow while all disks change together and the reports differ in age.
type diskSpeed struct {
	// low is 0 if the wait for a CPU may explain the measurements. high is 0 if there are too few of them.
	low, high time.Duration
	slow      bool
}

// syncReading covers one PollInterval.
type syncReading struct {
	sync time.Duration // the mean duration of a sync; 0 if there was none
	// cpuWait is how long a runnable goroutine waited for a CPU. The measured duration of a sync includes one such wait.
	cpuWait time.Duration
}

// syncMeter decides whether this node's disk is slow. It is safe for concurrent use.
type syncMeter struct {
	mu       sync.Mutex
	progress wal.SyncProgress // at the last reading
	readings []syncReading    // oldest first
	speed    diskSpeed
	// slowUntil and slowerUntil are on the monotonic clock.
	slowUntil, slowerUntil time.Duration
	slowerCount            int // toward slowerReadings
}

// add takes a reading.
func (m *syncMeter) add(now time.Duration, progress wal.SyncProgress, cpuWait time.Duration, peers peerTimes) {
	m.mu.Lock()
	defer m.mu.Unlock()
	reading := syncReading{cpuWait: cpuWait}
	if ended := progress.Count - m.progress.Count; ended > 0 {
		reading.sync = max(1, (progress.Total-m.progress.Total)/time.Duration(ended))
	} else if progress.Running >= PollInterval {
		reading.sync = progress.Running
	}
	m.progress = progress
	m.readings = append(m.readings[max(0, len(m.readings)+1-syncWindow):], reading)

	m.speed = speedOf(m.readings)
	usual := upperMedian(append(slices.Clone(peers.syncs), m.speed.high))
	if m.speed.low > placement.SlowSync && m.speed.low > slowFactor*usual {
		m.slowUntil = now + slowFor
	}
	m.speed.slow = now < m.slowUntil

	// Another leader gains little if the distance to the quorum costs more than the disk.
	slower := m.speed.low > max(slowerSync, slowerFactor*usual, peers.quorumRoundTrip())
	if slower && !m.speed.slow {
		m.slowerCount = min(m.slowerCount+1, slowerReadings)
	} else {
		m.slowerCount = max(m.slowerCount-1, 0)
	}
	if m.slowerCount == slowerReadings {
		m.slowerUntil = now + slowerFor
	}
}

// slower returns placement.Condition.SlowerDisk.
func (m *syncMeter) slower(now time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return now < m.slowerUntil
}

func (m *syncMeter) read() diskSpeed {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.speed
}

// speedOf returns the interval of a diskSpeed.
func speedOf(readings []syncReading) diskSpeed {
	var syncs []time.Duration
	var cpuWaits time.Duration
	for _, r := range readings {
		cpuWaits += r.cpuWait
		if r.sync > 0 {
			syncs = append(syncs, r.sync)
		}
	}
	if len(syncs) < syncReadingsMin {
		return diskSpeed{}
	}
	latest := syncs[len(syncs)-1]
	median := upperMedian(syncs)
	speed := diskSpeed{low: min(median, latest), high: max(median, latest)}
	if speed.low < cpuWaitFactor*cpuWaits/time.Duration(len(readings)) {
		speed.low = 0
	}
	return speed
}

// upperMedian sorts values and returns a median that fewer than half of them exceed, or 0 if there are none.
func upperMedian(values []time.Duration) time.Duration {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[len(values)/2]
}
