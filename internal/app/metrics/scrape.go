package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"kahuna/internal/base/histogram"
)

// family is a metric with one sample for each set of label values.
type family struct {
	desc    *prometheus.Desc
	samples []prometheus.Metric
}

func (f *family) gauge(value float64, labels ...string) {
	f.samples = append(f.samples, prometheus.MustNewConstMetric(f.desc, prometheus.GaugeValue, value, labels...))
}

func (f *family) counter(value float64, labels ...string) {
	f.samples = append(f.samples, prometheus.MustNewConstMetric(f.desc, prometheus.CounterValue, value, labels...))
}

func (f *family) histogram(count uint64, sum float64, buckets map[float64]uint64, labels ...string) {
	f.samples = append(f.samples, prometheus.MustNewConstHistogram(f.desc, count, sum, buckets, labels...))
}

// scrape is one reading of all metrics, in the order of the reference page.
type scrape []*family

// add adds a metric that has no sample yet.
func (e *scrape) add(name, help string, labels ...string) *family {
	f := &family{desc: prometheus.NewDesc("kahuna_"+name, help, labels, nil)}
	*e = append(*e, f)
	return f
}

func (e *scrape) gauge(name, help string, value float64) { e.add(name, help).gauge(value) }

func (e *scrape) counter(name, help string, value float64) { e.add(name, help).counter(value) }

func (e *scrape) durations(name, help string, d *histogram.Durations) {
	e.add(name, help).histogram(d.Read())
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
