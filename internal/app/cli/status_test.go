package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/status/health"
)

func TestStatusComparesAllAddresses(t *testing.T) {
	of := func(addr, cluster string, stale bool) answer {
		return answer{addr: addr, report: &health.Report{Verdict: health.Healthy, Reason: "seen by " + addr, ClusterID: cluster, Stale: stale}}
	}
	for _, c := range []struct {
		answers []answer
		want    string
	}{
		{[]answer{of("a", "one", false), of("b", "one", false)}, "healthy: seen by a []"},
		{[]answer{of("a", "one", true), of("b", "one", false)}, "healthy: seen by b []"},
		{[]answer{of("a", "", false), of("b", "one", false)}, "healthy: seen by b []"},
		{[]answer{of("a", "one", false), of("b", "one", false), of("c", "two", false)}, "degraded: c belongs to cluster two, but a to cluster one"},
		{[]answer{of("a", "one", false), {addr: "b", rejected: errors.New("b: WRONGPASS")}}, "degraded: b: WRONGPASS"},
		{[]answer{{addr: "a", failure: errors.New("refused")}, of("b", "one", false)}, "healthy: seen by b [a returned no report: refused]"},
	} {
		r, err := combineAnswers(c.answers)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%s: %s %v", r.Verdict, r.Reason, r.Warnings); !strings.HasPrefix(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestWaitEndsWhenCaughtUp(t *testing.T) {
	healthy, waiting := health.Report{Verdict: health.Healthy}, health.Report{Verdict: health.Degraded, Reason: "n1 is down"}
	twoNodes := health.Report{Verdict: health.Degraded, CaughtUp: true}
	for _, reports := range [][]health.Report{{healthy, waiting, waiting, healthy, healthy}, {waiting, twoNodes, twoNodes}} {
		left := reports
		fetch := func() (*health.Report, error) {
			if len(left) == 0 {
				return nil, errors.New("no report is left")
			}
			next := &left[0]
			left = left[1:]
			return next, nil
		}
		var log strings.Builder
		_, err := awaitCaughtUp(t.Context(), fetch, time.Nanosecond, &log)
		if err != nil || len(left) > 0 || log.String() != "waiting: degraded: n1 is down\n" {
			t.Errorf("%d of %d reports are left: %v; the log is %q", len(left), len(reports), err, &log)
		}
	}
}

func TestStatusShowsTransactions(t *testing.T) {
	got := formatStatus(&health.Report{
		Nodes: make([]health.Node, 1), Commits: health.Commits{Total: 2000, Crossing: 500},
		ContendedKeys: []health.ContendedKey{{Key: "a\nb\x1b[2J", DB: 3, Count: 40}},
	})
	for _, want := range []string{"across partitions: 25.0% of 2,000 in", `40  db3  a\nb\x1b[2J`} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from:\n%s", want, got)
		}
	}
}

func TestWaitOutlastsTheRemovalOfItsServer(t *testing.T) {
	leaving := &health.Report{Verdict: health.Healthy, ClusterID: "c", SeenBy: "a", Operations: []string{"running a backup", "removing node a"},
		Nodes: []health.Node{{Name: "a", Address: "a:1", Status: "leaving"}, {Name: "b", Address: "b:1", Status: "active"}}}
	done := &health.Report{Verdict: health.Healthy, ClusterID: "c"}
	for name, other := range map[string]*health.Report{
		"a member": done, "another cluster": {Verdict: health.Healthy, ClusterID: "other"}, "no server": {Verdict: health.Unavailable},
	} {
		calls := 0
		fetch := func(addrs []string) (*health.Report, error) {
			calls++
			switch {
			case calls > 20:
				t.Fatalf("with %s at the other address, the wait does not end", name)
			case strings.Join(addrs, ",") == "b:1":
				return other, nil
			case calls <= 2:
				return leaving, nil
			}
			return &health.Report{Verdict: health.Unavailable}, nil
		}
		var log strings.Builder
		got, err := awaitCaughtUp(t.Context(), outlastRemoval([]string{"a:1"}, fetch), time.Nanosecond, &log)
		if confirmed := err == nil && got == other; confirmed != (other == done) || log.String() != "waiting: removing node a\n" {
			t.Errorf("with %s at the other address: got %+v, %v; the log is %q", name, got, err, &log)
		}
	}
}
