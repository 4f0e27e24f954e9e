package main

import (
	"io"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"kahuna/tests/framework"
)

// guardSeries identifies one series of kahuna_guards_total.
type guardSeries struct {
	node   int
	result string
}

var guardSample = regexp.MustCompile(`(?m)^kahuna_guards_total\{.*result="(\w+)".*\} (\S+)$`)

// countGuards adds the growth of each member's kahuna_guards_total to the counters of the run. They are lower bounds,
// because a restart resets the metric.
func (r *runner) countGuards() {
	for _, i := range r.cluster.Members() {
		for _, sample := range guardSample.FindAllStringSubmatch(r.metrics(i), -1) {
			series := guardSeries{i, sample[1]}
			value, err := strconv.ParseFloat(sample[2], 64)
			if err != nil {
				continue
			}
			now, before := int(value), r.guards[series]
			if now < before { // The node has restarted.
				before = 0
			}
			r.counts["guards "+series.result] += now - before
			r.guards[series] = now
		}
	}
}

// metrics returns a node's page of metrics, or "" if the node does not answer.
func (r *runner) metrics(i int) string {
	client := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + r.cluster.Addr(i, framework.AdminPort) + "/metrics")
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err != nil {
		return ""
	}
	return string(page)
}
