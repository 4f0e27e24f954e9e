package console

import (
	"math"
	"net/http"
	"testing"
	"time"
)

func TestIsLocal(t *testing.T) {
	for _, c := range []struct {
		remote, host string
		want         bool
	}{
		{"127.0.0.1:1", "localhost:6382", true}, {"[::1]:1", "[::1]:6382", true}, {"127.0.0.1:1", "127.0.0.1", true},
		{"192.0.2.1:1", "localhost:6382", false}, {"127.0.0.1:1", "192.0.2.1:6382", false}, {"127.0.0.1:1", "", false}, {"", "localhost", false},
	} {
		if got := isLocal(&http.Request{RemoteAddr: c.remote, Host: c.host}); got != c.want {
			t.Errorf("a request from %q for %q is local: %v", c.remote, c.host, got)
		}
	}
}

func TestParseAsOf(t *testing.T) {
	now := time.Date(2027, 1, 15, 8, 0, 0, 0, time.UTC)
	for typed, want := range map[string]string{
		"03:12": "2027-01-15 03:12:00", "23:59:30": "2027-01-14 23:59:30", "-5m": "2027-01-15 07:55:00",
		"2027-01-02 03:04:05": "2027-01-02 03:04:05", "2027-01-02 03:04": "2027-01-02 03:04:00",
		"2027-01-02T03:04:05+01:00": "2027-01-02 02:04:05", "1800000000": "2027-01-15 08:00:00",
	} {
		if _, at, err := parseAsOf(typed, now); err != nil || at.UTC().Format(time.DateTime) != want {
			t.Errorf("%q is %v, %v; want %s", typed, at, err, want)
		}
	}
}

func TestSequenceRemaining(t *testing.T) {
	for _, c := range []struct {
		sequence
		want uint64
	}{
		{sequence{Start: 1, Step: 1, Min: 1, Max: 10}, 10},
		{sequence{Step: 3, Min: 1, Max: 10, Started: true, Last: 4}, 2},
		{sequence{Step: -2, Min: -5, Max: 5, Started: true, Last: -4}, 0},
		{sequence{Step: math.MinInt64, Min: math.MinInt64, Max: 0, Started: true}, 1},
		{sequence{Start: math.MinInt64, Step: 1, Min: math.MinInt64, Max: math.MaxInt64}, math.MaxUint64},
	} {
		if got := c.remaining(); got != c.want {
			t.Errorf("%+v has %d values left, want %d", c.sequence, got, c.want)
		}
	}
}

func TestRates(t *testing.T) {
	var m rates
	began := time.Now()
	for _, step := range []struct {
		second    int
		remaining uint64
		rate      float64
		known     bool
	}{{0, 1000, 0, false}, {2, 980, 10, true}, {10, 900, 10, true}, {20, 900, 0, true}, {22, 1000, 0, false}} {
		rate, known := m.observe(sequenceID{}, step.remaining, began.Add(time.Duration(step.second)*time.Second))
		if rate != step.rate || known != step.known {
			t.Errorf("at second %d the rate is %v, %v", step.second, rate, known)
		}
	}
}
