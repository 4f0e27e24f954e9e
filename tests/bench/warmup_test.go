package main

import (
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
)

// warmModel warms up a program whose speed is a function of the seconds under load.
func warmModel(t *testing.T, program string, limit time.Duration, speed func(seconds float64) float64) (w *report.Warmup) {
	synctest.Test(t, func(t *testing.T) {
		rule, began := warmupRuleOf(program, limit), time.Now()
		w = rule.run(t.Context(), func() float64 {
			time.Sleep(rule.lap)
			return speed(time.Since(began).Seconds())
		})
	})
	return w
}

func TestWarmupOutlastsASlowJVM(t *testing.T) {
	for name, speed := range map[string]func(float64) float64{
		"fast at first":        func(s float64) float64 { return s / (s + 12) },
		"less than 3% per lap": func(s float64) float64 { return min(1, 0.3*math.Exp(s/330)) },
		"a plateau of 100 s":   func(s float64) float64 { return min(1, max(0.4, 0.4+(s-100)/30)) },
	} {
		for seed := range uint64(50) {
			rng := rand.New(rand.NewPCG(seed, 0))
			w := warmModel(t, system.ZooKeeper, time.Hour, func(s float64) float64 { return speed(s) * (0.96 + 0.08*rng.Float64()) })
			if reached := speed(w.Seconds); !w.Level || reached < 0.9 {
				t.Fatalf("%s, seed %d: %s, at %.2f of the full speed", name, seed, w, reached)
			}
		}
	}
}

func TestWarmupEnds(t *testing.T) {
	constant := func(float64) float64 { return 1 }
	rising := func(s float64) float64 { return s }
	for _, c := range []struct {
		program string
		speed   func(float64) float64
		want    string
	}{
		{system.Etcd, constant, "level after 4 s of load"},
		{system.Etcd, rising, "not yet level after 30 s of load"},
		{system.ZooKeeper, constant, "level after 126 s of load"},
		{system.ZooKeeper, rising, "not yet level after 180 s of load"},
	} {
		if got := warmModel(t, c.program, 3*time.Minute, c.speed).String(); got != c.want {
			t.Errorf("%s: got %q, want %q", c.program, got, c.want)
		}
	}
}
