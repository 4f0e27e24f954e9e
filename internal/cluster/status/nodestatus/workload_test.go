package nodestatus

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

func TestWorkloadWireFormat(t *testing.T) {
	rpctest.Golden(t, placement.Workload{
		CPUPct: 40, PeakCPUPct: 90, Samples: []placement.Sample{{Slots: []uint16{5, 300}, KeysPerMinute: 128}},
		Windows: []placement.SplitWindow{{Range: 7, First: 3, Last: 600}},
	}, "28 5a 01 0205ac02 8001 01 0703d804")
}

func TestCPUMeterRemembersThePeak(t *testing.T) {
	var c cpuMeter
	now, used := time.Hour, time.Hour
	run := func(d time.Duration, busyCores int, want string) {
		t.Helper()
		for range d / workloadInterval {
			c.add(used, 4, now, 15*time.Minute)
			now += workloadInterval
			used += workloadInterval * time.Duration(busyCores)
		}
		if got := fmt.Sprint(c.read()); got != want {
			t.Errorf("after %v with %d busy cores, the use and its peak are %s, want %s", d, busyCores, got, want)
		}
	}
	run(workloadInterval, 4, "0 0")
	run(5*time.Minute, 4, "100 100")
	run(14*time.Minute, 1, "25 100")
	run(5*time.Minute, 1, "25 25")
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
