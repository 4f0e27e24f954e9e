package nodestatus

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

func TestWorkloadWireFormat(t *testing.T) {
	rpctest.Golden(t, placement.Workload{
		CPUPct: 40, PeakPct: 90, Samples: []placement.Sample{{Slots: []uint16{5, 300}, KeysPerMinute: 128}},
		Windows: []placement.SplitWindow{{Range: 7, First: 3, Last: 600}},
	}, "28 5a 01 0205ac02 8001 01 0703d804")
	rpctest.GoldenUnframed(t, placement.Workload{Pressure: placement.Pressure{
		Cores: 2, ApplyPct: 3, BacklogPct: 4, Lasted: 5 * time.Millisecond, LimitOpsPerSec: 6, RoutingClients: true,
	}}, "00 00 00 00 020304050601")
}

// Release 1.9.0 sends a flag in its request.
func TestWorkloadRequestOfTheLastRelease(t *testing.T) {
	if _, err := codec.Decode[rpc.Empty]([]byte{1}); err != nil {
		t.Error(err)
	}
}

func TestUtilizationMeter(t *testing.T) {
	var u utilizationMeter
	r := reading{at: time.Hour, used: time.Hour, cores: 4}
	run := func(d time.Duration, busyCores int, want string) {
		t.Helper()
		for range d / workloadInterval {
			u.add(r, 15*time.Minute)
			r.at += workloadInterval
			r.used += workloadInterval * time.Duration(busyCores)
		}
		if w := u.read(); fmt.Sprint(w.CPUPct, w.PeakPct, w.Pressure) != want {
			t.Errorf("after %v with %d busy cores, the workload is %+v, want %s", d, busyCores, w, want)
		}
	}
	run(workloadInterval, 4, "0 0 {4 0 0 0s 0 false 0}")
	r.routing = true
	run(5*time.Minute, 4, "100 100 {4 0 0 4m40s 0 true 0}")
	r.routing = false
	run(14*time.Minute, 1, "25 100 {4 0 0 0s 0 false 0}")
	run(5*time.Minute, 1, "25 25 {4 0 0 0s 0 false 0}")

	// Two partitions are no limit on two cores, but would be as one.
	r.led.add(&partition.Load{Applying: 0.4})
	r.led.add(&partition.Load{Applying: 0.4})
	run(time.Minute, 1, "25 80 {4 40 0 0s 0 false 0}")
	r.led = ledLoad{}
	r.led.add(&partition.Load{OpsPerSec: 700, Backlog: 0.9})
	run(time.Minute, 1, "25 90 {4 0 90 1m0s 700 false 0}")
	r.led.opsPerSec = 300
	run(time.Minute, 1, "25 90 {4 0 90 2m0s 700 false 0}")
	r.led = ledLoad{}
	run(time.Hour, 1, "25 25 {4 0 0 0s 700 false 0}")
	run(placement.LimitMemoryMax, 1, "25 25 {4 0 0 0s 0 false 0}")
}

func TestWaitsForACoreCount(t *testing.T) {
	for _, test := range []struct{ usedPct, waitedPct, want, peak, limit uint64 }{{30, 0, 30, 30, 0}, {30, 50, 80, 80, 900}, {3, 90, 15, 3, 0}, {80, 0, 80, 80, 0}} {
		var u utilizationMeter
		for i := range time.Duration(100) {
			at := i * workloadInterval
			u.add(reading{at: at, used: at * time.Duration(test.usedPct) / 100, waited: at * time.Duration(test.waitedPct) / 100, cores: 1,
				led: ledLoad{opsPerSec: 900}}, 0)
		}
		if got := u.read(); got.CPUPct != test.want || got.PeakPct != test.peak || got.Pressure.LimitOpsPerSec != test.limit {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}

func TestSamplerEstimatesRates(t *testing.T) {
	var s sampler
	rate := func(now time.Duration) (keysPerMinute uint64) {
		samples := s.samples(now)
		if len(samples) > 2*reservoirSize || slices.ContainsFunc(samples, malformed) {
			t.Errorf("the samples are too many or malformed: %v", samples)
		}
		for _, sample := range samples {
			keysPerMinute += sample.KeysPerMinute
		}
		return keysPerMinute
	}
	now := time.Hour
	for ; now < time.Hour+100*time.Second; now += 10 * time.Millisecond {
		s.add(bytes.Fields([]byte("a b a c")), 10, now)
		s.add(bytes.Fields([]byte("alone alone")), 10, now)
	}
	const want = 100 * 60 * 10 * 3
	if got := rate(now); got < want*99/100 || got > want {
		t.Errorf("got %d keys a minute, want %d", got, want)
	}
	if got := rate(now + 2*samplePeriod); got != 0 {
		t.Errorf("got %d keys a minute after the transactions have ended", got)
	}
}

func TestSampleSlots(t *testing.T) {
	a := op.Slot([]byte("a"))
	if got := slotsOf(bytes.Fields([]byte("{a}1 {a}2 {a}3"))); !slices.Equal(got, []uint16{a, a}) {
		t.Errorf("three keys in slot %d have the slots %v", a, got)
	}
	var keys [][]byte
	var all []uint16
	for i := range 1000 {
		keys = append(keys, fmt.Append(nil, i))
		all = append(all, op.Slot(keys[i]))
	}
	if got := slotsOf(keys); len(got) != sampleSlotsMax || got[0] != slices.Min(all) || got[len(got)-1] != slices.Max(all) {
		t.Errorf("1000 keys have the slots %v", got)
	}
}

func TestWorkOfALeader(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		used, sending, computing time.Duration // in each reading, on two cores
		backlogs                 []float64
		want                     string
	}{
		"the link":                {2 * s, 9 * s, 0, nil, "90 90"},
		"scripts":                 {19 * s, 0, 16 * s, nil, "0 80"},
		"slow for lack of a core": {19 * s, 9 * s, 0, nil, "90 0"},
		"a disk for three ranges": {2 * s, 0, 0, []float64{0.3, 0.3, 0.2}, "80 0"},
	} {
		var u utilizationMeter
		r := reading{cores: 2}
		for _, backlog := range test.backlogs {
			r.led.add(&partition.Load{Backlog: backlog})
		}
		for range 20 {
			r.at, r.used, r.sending, r.computing = r.at+workloadInterval, r.used+test.used, r.sending+test.sending, r.computing+test.computing
			u.add(r, time.Minute)
		}
		if p := u.read().Pressure; fmt.Sprint(p.BacklogPct, p.LeaderPct) != test.want {
			t.Errorf("%s: the pressure is %+v, want %s", name, p, test.want)
		}
	}
}
