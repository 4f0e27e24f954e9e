package main

import (
	"fmt"
	"io"
	"slices"
	"time"
)

// levelAfter is the shortest run whose trends are checked. Its first third is the warm-up, during
// which the history grows to its retention and MVCC GC starts.
const levelAfter = 3 * (retention + 2*time.Minute)

// trend compares a figure between the middle and the last third of a run.
type trend struct {
	name string
	of   func([]sample) float64
	// The figure is level if last <= middle*factor + slack.
	factor, slack float64
}

func trends() (all []trend) {
	for i := range nodes {
		all = append(all,
			trend{fmt.Sprintf("node %d mean memory (MiB)", i), meanMiB(func(s *sample) int64 { return s.memory[i] }), 1.1, 8},
			trend{fmt.Sprintf("node %d mean disk use (MiB)", i), meanMiB(func(s *sample) int64 { return s.disk[i] }), 1.1, 32},
			trend{fmt.Sprintf("node %d mean history files (MiB)", i), meanMiB(func(s *sample) int64 { return s.history[i] }), 1.1, 1},
			trend{fmt.Sprintf("node %d mean mappings", i), mean(func(s *sample) float64 { return float64(s.mappings[i]) }), 1.1, 5})
	}
	for c, name := range classNames[:classCheck] {
		all = append(all, trend{name + " median latency (ms)", latencyMilli(class(c), 0.5), 1.5, 2})
		if class(c) != classLarge { // There are too few large commands for a 99th percentile.
			all = append(all, trend{name + " p99 latency (ms)", latencyMilli(class(c), 0.99), 2, 50})
		}
	}
	return all
}

func meanMiB(bytes func(*sample) int64) func([]sample) float64 {
	return mean(func(s *sample) float64 { return float64(bytes(s)) / (1 << 20) })
}

func mean(figure func(*sample) float64) func([]sample) float64 {
	return func(samples []sample) float64 {
		var sum float64
		for i := range samples {
			sum += figure(&samples[i])
		}
		return sum / float64(len(samples))
	}
}

func latencyMilli(c class, q float64) func([]sample) float64 {
	return func(samples []sample) float64 { return quantile(latencies(samples, c), q).Seconds() * 1000 }
}

func latencies(samples []sample, c class) (all []time.Duration) {
	for i := range samples {
		all = append(all, samples[i].latencies[c]...)
	}
	return all
}

// report prints the verdict on a run and reports whether it passed.
func report(w io.Writer, samples []sample) bool {
	problems := checkBounds(samples)
	verdict := "PASS: memory, disk use and latency are level"
	if n := len(samples); samples[n-1].at < levelAfter {
		verdict = fmt.Sprintf("PASS: the bounds hold; trends were not checked, which needs -minutes %.0f or more", levelAfter.Minutes())
	} else {
		problems = append(problems, checkTrends(w, samples[n/3:2*n/3], samples[2*n/3:])...)
	}
	for _, p := range problems {
		fmt.Fprintln(w, "FAIL:", p)
	}
	if len(problems) == 0 {
		fmt.Fprintln(w, verdict)
	}
	return len(problems) == 0
}

// checkBounds checks what must hold in a run of any length.
func checkBounds(samples []sample) (problems []string) {
	var peak int64
	var done, failed int
	var wrong []string
	for i := range samples {
		s := &samples[i]
		peak, failed, wrong = max(peak, slices.Max(s.memory[:])), failed+s.failed, append(wrong, s.wrong...)
		for _, all := range s.latencies {
			done += len(all)
		}
	}
	if peak > memoryBytes {
		problems = append(problems, fmt.Sprintf("a node used %d MiB of memory; the limit is %d MiB", peak>>20, memoryBytes>>20))
	}
	if done == 0 || failed*200 > done {
		problems = append(problems, fmt.Sprintf("%d commands failed and %d succeeded; at most 1 in 200 may fail", failed, done))
	}
	if len(wrong) > 0 {
		problems = append(problems, fmt.Sprintf("%d replies were wrong; the first: %s", len(wrong), wrong[0]))
	}
	return problems
}

// checkTrends prints each trend and returns those that are not level.
func checkTrends(w io.Writer, middle, last []sample) (problems []string) {
	fmt.Fprintf(w, "%-32s %12s %12s %12s\n", "", "middle third", "last third", "allowed")
	for _, t := range trends() {
		before, after := t.of(middle), t.of(last)
		allowed := before*t.factor + t.slack
		fmt.Fprintf(w, "%-32s %12.1f %12.1f %12.1f\n", t.name, before, after, allowed)
		if after > allowed {
			problems = append(problems, fmt.Sprintf("%s rose from %.1f to %.1f", t.name, before, after))
		}
	}
	for c, name := range classNames {
		before, after := len(latencies(middle, class(c))), len(latencies(last, class(c)))
		if after == 0 || after < before*3/4 {
			problems = append(problems, fmt.Sprintf("successful %s commands fell from %d to %d", name, before, after))
		}
	}
	return problems
}
