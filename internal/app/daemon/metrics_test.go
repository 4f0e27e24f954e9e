package daemon

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"kahuna/internal/app/config"
	"kahuna/internal/app/metrics"

	"github.com/prometheus/client_golang/prometheus"
)

var rewrite = flag.Bool("rewrite", false, "write the metrics reference instead of comparing it")

const metricsHead = `# Metrics

<!-- Generated from internal/app/metrics by go generate ./internal/app/daemon. -->

Each node serves these at /metrics on admin-listen, together with the standard go_* and process_*
metrics. Names that end in _total are counters, those that end in _duration_seconds are histograms,
and the rest are gauges. The labels of a metric follow its name in braces.

| Metric | Description |
|---|---|
`

// The reference page lists every metric.
func TestMetricsReference(t *testing.T) {
	const page = "../../../docs/reference/metrics.md"
	var all []*prometheus.Desc
	simulate(t, config.Default(), 1, func(s *simulated) {
		collector := s.servers[0].Collector().(*metrics.Collector)
		all = collector.Descriptions()
		registry := prometheus.NewRegistry()
		registry.MustRegister(collector)
		if _, err := registry.Gather(); err != nil {
			t.Error(err)
		}
	})
	var want strings.Builder
	want.WriteString(metricsHead)
	fields := regexp.MustCompile(`fqName: "(.*)", help: "(.*?)", .*variableLabels: \{(.*)\}\}`)
	for _, desc := range all {
		m := fields.FindStringSubmatch(desc.String())
		if m == nil {
			t.Fatalf("cannot parse %v", desc)
		}
		name, help, labels := m[1], m[2], m[3]
		if labels != "" {
			name += "{" + labels + "}"
		}
		fmt.Fprintf(&want, "| `%s` | %s |\n", name, help)
	}
	if *rewrite {
		if err := os.WriteFile(page, []byte(want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(page); err != nil || string(got) != want.String() {
		t.Errorf("%s is out of date (%v): run go generate ./internal/app/daemon", page, err)
	}
}
