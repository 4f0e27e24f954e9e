package console

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/status/health"
)

func TestLatencyTile(t *testing.T) {
	busy := health.Sample{Time: 2000, CommandsPerSec: 5, P50Micro: 300, P99Micro: 900}
	stalled, idle := health.Sample{Time: 2000, CommandsPerSec: 1, P99Micro: 5e6}, health.Sample{Time: 4000}
	for _, c := range []struct {
		verdict health.Verdict
		samples []health.Sample
		want    string
	}{
		{health.Healthy, []health.Sample{busy}, formatMicros(900)},
		{health.Healthy, []health.Sample{busy, idle}, "–"},
		{health.Unavailable, []health.Sample{busy}, "–"},
		{health.Unavailable, []health.Sample{stalled, idle}, "5s"},
	} {
		if got := latencyChart(c.samples, c.verdict).Value; got != c.want {
			t.Errorf("%s with %v shows %q, want %q", c.verdict, c.samples, got, c.want)
		}
	}
}

func TestPartitionTableShowsAProblemOnce(t *testing.T) {
	var got []string
	for _, p := range newPartitionTable([]health.Partition{{Problem: "a"}, {}, {Problem: "b"}, {Problem: "a"}, {}}).Rows {
		got = append(got, p.Problem)
	}
	if want := []string{"a. The same applies to 1 partition below", "", "b", "", ""}; !slices.Equal(got, want) {
		t.Errorf("the problems are %q, want %q", got, want)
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
	}{{0, 1000, 0, false}, {2, 980, 0, false}, {10, 900, 10, true}, {20, 900, 5, true}, {30, 900, 0, true},
		{40, 899, 0.05, true}, {42, 100, 0, false}, {44, 90, 0, false}, {70, 90, 0, false}, {72, 90, 0, true}, {74, 1000, 0, false}} {
		rate, known := m.observe(sequenceID{step: 1}, step.remaining, began.Add(time.Duration(step.second)*time.Second))
		if rate != step.rate || known != step.known {
			t.Errorf("at second %d the rate is %v, %v", step.second, rate, known)
		}
	}
}

func TestRateOfACycle(t *testing.T) {
	var m rates
	began := time.Now()
	for _, step := range []int64{2, -2} {
		id := sequenceID{step: step, min: 1, max: 100, cycle: true}
		for second := range 30 {
			remaining, at := uint64(49-20*second%50), began.Add(time.Duration(second)*time.Second)
			m.observe(id, remaining, at)
			// The second page has read the sequence before the first.
			if rate, known := m.observe(id, remaining+1, at); second > 1 && (rate != 20 || !known) {
				t.Errorf("with step %d, at second %d the rate is %v, %v; want 20", step, second, rate, known)
			}
		}
	}
}

// testPage stands in for the request of a user who may run no action.
type testPage struct{ *request }

func (testPage) May(...string) bool { return false }
func (testPage) Administers() bool  { return false }

func TestPagesNameTheSentinelMaster(t *testing.T) {
	for master, tags := range map[string]int{"": 0, "a": 1, "twin": 0} {
		report := &health.Report{SentinelMaster: master,
			Nodes: []health.Node{{Name: "a"}, {Name: "a", Replaced: true}, {Name: "twin"}, {Name: "twin"}}}
		for name, data := range map[string]any{
			"overview":   &overview{Report: report},
			"operations": &operations{Cluster: section[*health.Report]{Value: report}, Backups: section[backups]{Problem: &problem{}}},
		} {
			var page strings.Builder
			if err := templates()[name].ExecuteTemplate(&page, "content", testPage{&request{Data: data}}); err != nil {
				t.Fatal(err)
			}
			if got := strings.Count(page.String(), ">Sentinel master<"); got != tags {
				t.Errorf("with the master %q, %s marks %d nodes, want %d", master, name, got, tags)
			}
			want := name == "overview" && master != ""
			if got := strings.Contains(page.String(), "Sentinel master: "+master); got != want {
				t.Errorf("the summary of %s names the master %q: %v, want %v", name, master, got, want)
			}
		}
	}
}

func TestLockPagesDoNotCallATTLALease(t *testing.T) {
	for _, name := range []string{"lock", "locks"} {
		source, err := files.ReadFile("templates/" + name + ".html")
		if err != nil || strings.Contains(string(source), "Lease left") {
			t.Errorf("the template %s is missing or calls a TTL a lease: %v", name, err)
		}
	}
}
