package main

import (
	"strings"
	"testing"
	"time"
)

// hour returns the samples of a level run, with a warm-up and a disk that compactions shrink.
// spoil then changes the sample of each minute.
func hour(spoil func(minute int64, s *sample)) (samples []sample) {
	for minute := int64(1); minute <= 60; minute++ {
		s := sample{at: time.Duration(minute) * time.Minute}
		for i := range nodes {
			s.memory[i], s.disk[i] = (80+min(minute, 15)*4)<<20, (300+min(minute, 12)*20+minute%7*15)<<20
			s.mappings[i] = 270 + minute%7*15
			s.history[i] = (4 + minute%2) << 20
		}
		for c := range s.latencies {
			s.latencies[c] = []time.Duration{3 * time.Millisecond, 4 * time.Millisecond, 5 * time.Millisecond}
		}
		spoil(minute, &s)
		samples = append(samples, s)
	}
	return samples
}

func TestReport(t *testing.T) {
	for want, spoil := range map[string]func(minute int64, s *sample){
		"PASS: memory, disk use and latency are level": func(int64, *sample) {},
		"FAIL: node 1 mean memory":                     func(m int64, s *sample) { s.memory[1] = (20 + 2*m) << 20 },
		"FAIL: node 2 mean disk use":                   func(m int64, s *sample) { s.disk[2] += 10 * m << 20 },
		"FAIL: node 0 mean mappings":                   func(m int64, s *sample) { s.mappings[0] += 3 * m },
		"FAIL: node 1 mean history files":              func(m int64, s *sample) { s.history[1] += m << 17 },
		"FAIL: a node used 300 MiB":                    func(m int64, s *sample) { s.memory[0] = max(s.memory[0], m/60*300<<20) },
		"FAIL: 60 commands failed":                     func(_ int64, s *sample) { s.failed = 1 },
		"FAIL: 60 replies were wrong":                  func(_ int64, s *sample) { s.wrong = []string{"GET"} },
		"FAIL: scan median latency": func(m int64, s *sample) {
			s.latencies[classScan] = []time.Duration{time.Duration(m) * 10 * time.Millisecond}
		},
		"FAIL: write p99 latency": func(m int64, s *sample) {
			s.latencies[classWrite][2] += time.Duration(m/50) * time.Second
		},
		"FAIL: successful large commands fell": func(m int64, s *sample) {
			s.latencies[classLarge] = s.latencies[classLarge][:3-m/45*3]
		},
	} {
		var out strings.Builder
		if passed := report(&out, hour(spoil)); passed != strings.HasPrefix(want, "PASS") || !strings.Contains(out.String(), want) {
			t.Errorf("want %q, got passed = %t and:\n%s", want, passed, &out)
		}
	}
}

func TestShortRunClaimsNoTrend(t *testing.T) {
	var out strings.Builder
	if !report(&out, hour(func(int64, *sample) {})[:5]) || !strings.Contains(out.String(), "trends were not checked") {
		t.Errorf("got:\n%s", &out)
	}
}
