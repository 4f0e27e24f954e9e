package nodestatus

import (
	"testing"
	"time"

	"kahuna/raftgroup/wal"
)

// meteredDisk feeds a syncMeter with one reading per second.
type meteredDisk struct {
	syncMeter
	now        time.Duration
	reported   wal.SyncProgress
	roundTrips map[string]time.Duration
}

// run lets each of several seconds see syncs of one duration. It returns in how many the disk counted as slow.
func (d *meteredDisk) run(seconds int, sync, cpuWait time.Duration, peers ...time.Duration) (slow int) {
	for range seconds {
		d.now += time.Second
		d.reported.Count, d.reported.Total = d.reported.Count+1, d.reported.Total+sync
		d.add(d.now, d.reported, cpuWait, peerTimes{syncs: peers, roundTrips: d.roundTrips})
		if d.read().slow {
			slow++
		}
	}
	return slow
}

func TestSlowDiskVerdict(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		seconds       int
		sync, cpuWait time.Duration
		peers         []time.Duration
		slow          bool
	}{
		"much slower than the others": {5, 200 * ms, 0, []time.Duration{ms, ms}, true},
		"slow on a busy machine":      {5, time.Second, 100 * ms, []time.Duration{ms, ms}, true},
		"slow for a moment":           {4, time.Second, 0, []time.Duration{ms, ms}, false},
		"slower, but fast":            {20, 90 * ms, 0, []time.Duration{ms, ms}, false},
		"a little slower":             {20, 400 * ms, 0, []time.Duration{90 * ms, 90 * ms}, false},
		"one of a slow majority":      {20, time.Second, 0, []time.Duration{ms, time.Second}, false},
		"one of two":                  {20, time.Second, 0, []time.Duration{ms}, false},
		"alone":                       {20, time.Second, 0, nil, false},
		"only waiting for a CPU":      {20, 600 * ms, 400 * ms, []time.Duration{ms, ms}, false},
	} {
		var d meteredDisk
		d.run(syncWindow, ms, 0, c.peers...)
		if slow := d.run(c.seconds, c.sync, c.cpuWait, c.peers...) > 0; slow != c.slow {
			t.Errorf("%s: slow is %t with %+v", name, slow, d.read())
		}
	}
}

func TestDiskStaysSlowAfterItsRecovery(t *testing.T) {
	var d meteredDisk
	fast := []time.Duration{time.Millisecond, time.Millisecond}
	d.run(syncWindow, time.Second, 0, fast...)
	if got, want := d.run(120, time.Millisecond, 0, fast...), int(slowFor/time.Second)-1; got != want {
		t.Errorf("the disk counted as slow for %d more seconds, want %d", got, want)
	}
}

func TestHungSyncIsSlow(t *testing.T) {
	var m syncMeter
	for age := time.Second; age <= syncReadingsMin*time.Second; age += time.Second {
		m.add(age, wal.SyncProgress{Running: age}, 0, peerTimes{syncs: []time.Duration{time.Millisecond, time.Millisecond}})
	}
	if speed := m.read(); !speed.slow {
		t.Errorf("the speed is %+v", speed)
	}
}

// All disks become slow and recover together. This node sees the others' reports early or late.
func TestDisksThatChangeTogetherAreNotSlow(t *testing.T) {
	syncAt := func(second int) time.Duration {
		if second >= 20 && second < 40 {
			return 900 * time.Millisecond
		}
		return time.Millisecond
	}
	for shift := -3; shift <= 3; shift++ {
		var own, other meteredDisk
		for second := range 60 {
			other.run(1, syncAt(second+shift), 0)
			if peer := other.read().high; own.run(1, syncAt(second), 0, peer, peer) > 0 {
				t.Fatalf("with a shift of %d s, the disk is slow after %d s", shift, second)
			}
		}
	}
}

func TestSlowerDiskVerdict(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		seconds                int
		sync, usual, roundTrip time.Duration
		slower                 bool
	}{
		"several times slower":     {25, 20 * ms, 2 * ms, 0, true},
		"almost slow":              {25, 90 * ms, ms, 0, true},
		"for a short time":         {15, 90 * ms, ms, 0, false},
		"slower, but fast":         {60, 10 * ms, ms, 0, false},
		"a little slower":          {60, 30 * ms, 10 * ms, 0, false},
		"faster than its distance": {60, 30 * ms, ms, 40 * ms, false},
	} {
		d := meteredDisk{roundTrips: map[string]time.Duration{"b": c.roundTrip, "c": c.roundTrip}}
		d.run(syncWindow, c.usual, 0, c.usual, c.usual)
		d.run(c.seconds, c.sync, 0, c.usual, c.usual)
		if d.slower(d.now) != c.slower {
			t.Errorf("%s: slower is %t", name, !c.slower)
		}
	}
}

// A disk whose syncs alternate between fast and slow changes its verdict at most once, whatever the period.
func TestNoisyDiskKeepsItsVerdict(t *testing.T) {
	const ms = time.Millisecond
	for period, want := range map[int]int{1: 0, 5: 0, 12: 0, 30: 1, 120: 1, 600: 1} {
		var d meteredDisk
		changes, slower := 0, false
		for second := range 7200 {
			d.run(1, []time.Duration{ms, 50 * ms}[second/period%2], 0, ms, ms)
			if d.slower(d.now) != slower {
				changes, slower = changes+1, !slower
			}
		}
		if changes != want {
			t.Errorf("with a period of %d s, the verdict changed %d times, want %d", period, changes, want)
		}
		d.run(int(slowerFor/time.Second), ms, 0, ms, ms)
		if d.slower(d.now) {
			t.Errorf("with a period of %d s, the verdict outlasts the recovery", period)
		}
	}
}
