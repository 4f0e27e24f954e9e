package commands

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestCommandStats sees what is counted of commands, however they come: alone, in a pipeline, queued, in a script, waiting, or refused.
func TestCommandStats(t *testing.T) {
	r := newRig(Limits{})
	c := r.client(1, 2)
	counted := regexp.MustCompile(`usec=\d+,usec_per_call=[\d.]+,`)
	stats := func(names ...string) string {
		text, all := c.do(t, "INFO commandstats"), []string{}
		for _, line := range strings.Split(text, "\r\n") {
			for _, name := range names {
				if strings.HasPrefix(line, "cmdstat_"+name+":") {
					all = append(all, counted.ReplaceAllString(strings.TrimPrefix(line, "cmdstat_"), ""))
				}
			}
		}
		return strings.Join(all, " ")
	}
	c.do(t, "CONFIG RESETSTAT")
	for _, line := range []string{"SET k v", "INCR k", "SET", "SET k v nonsense", "MULTI", "SET k 1", "INCR k", "INCR k", "EXEC", "EVAL \"return redis.call('get', 'k')\" 0", "GET k",
		"LOCK l a 1000 WAIT 10", "BEGIN", "SET k 2", "COMMIT"} {
		c.do(t, line)
	}
	want := "exec:calls=1,rejected_calls=0,failed_calls=0 get:calls=2,rejected_calls=0,failed_calls=0 incr:calls=3,rejected_calls=0,failed_calls=1 " +
		"lock:calls=1,rejected_calls=0,failed_calls=0 set:calls=4,rejected_calls=1,failed_calls=1"
	if got := stats("set", "incr", "get", "exec", "lock"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if text := c.do(t, "INFO"); strings.Contains(text, "cmdstat_") || strings.Contains(text, "percentiles") {
		t.Error("INFO has them without being asked")
	}
	if text := c.do(t, "INFO everything"); !strings.Contains(text, "cmdstat_set:") || !strings.Contains(text, "latency_percentiles_usec_set:p50=") {
		t.Error("INFO everything has not everything")
	}
}

// TestLatencies sees how long commands took, as INFO and LATENCY HISTOGRAM tell it.
func TestLatencies(t *testing.T) {
	r := newRig(Limits{})
	c := r.client(1, 2)
	c.do(t, "CONFIG RESETSTAT")
	row := r.table.find([]byte("get"))
	for i := range 100 {
		row.stats.Record(1, 0, time.Duration(i)*time.Microsecond, true)
	}
	if got := c.do(t, "INFO latencystats"); !strings.Contains(got, "latency_percentiles_usec_get:p50=51.000,p99=103.000,p99.9=103.000\r\n") {
		t.Errorf("%q", got)
	}
	if got := c.do(t, "LATENCY HISTOGRAM get nosuch"); got != "*2\r\n$3\r\nget\r\n*4\r\n$5\r\ncalls\r\n:100\r\n$14\r\nhistogram_usec\r\n"+
		"*16\r\n:1\r\n:2\r\n:2\r\n:3\r\n:4\r\n:5\r\n:8\r\n:9\r\n:16\r\n:16\r\n:32\r\n:32\r\n:64\r\n:64\r\n:128\r\n:100\r\n" {
		t.Errorf("%q", got)
	}
	if got := c.do(t, "CONFIG SET latency-tracking-info-percentiles \"0 25.5 101\""); !strings.HasPrefix(got, "-ERR CONFIG SET failed") {
		t.Errorf("%q", got)
	}
	c.do(t, "CONFIG SET latency-tracking-info-percentiles \"0.0 100.0\"")
	if got := c.do(t, "INFO latencystats"); !strings.Contains(got, "latency_percentiles_usec_get:p0=0.000,p100=103.000\r\n") {
		t.Errorf("%q", got)
	}
	c.do(t, "CONFIG RESETSTAT")
	c.do(t, "CONFIG SET latency-tracking no")
	c.do(t, "GET k")
	if got := c.do(t, "LATENCY HISTOGRAM get"); got != "*0\r\n" {
		t.Errorf("%q", got)
	}
}
