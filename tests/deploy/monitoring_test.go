package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

const monitoringDir = "../../deploy/monitoring/"

func readMonitoring(t *testing.T, name string) string {
	b, err := os.ReadFile(monitoringDir + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func promtool(t *testing.T, stdin string, args ...string) {
	t.Helper()
	longtest.Need(t, "promtool")
	cmd := exec.Command("promtool", args...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %q: %v\n%s", args, err, out)
	}
}

func TestAlertRules(t *testing.T) {
	t.Parallel()
	tests, runbook := readMonitoring(t, "alerts_test.yml"), readMonitoring(t, "../../docs/operations/runbook.md")
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(readMonitoring(t, "alerts.yml"), -1) {
		if name := alert[1]; !strings.Contains(tests, "alertname: "+name+"\n") || !strings.Contains(runbook, "## "+name+"\n") {
			t.Errorf("%s lacks a test or a runbook entry", name)
		}
		link := "'{{ $externalLabels.runbook_base }}docs/operations/runbook.md#" + strings.ToLower(alert[1]) + "'"
		if !strings.Contains(readMonitoring(t, "alerts.yml"), "runbook: "+link) {
			t.Errorf("the runbook annotation of %s is not %s", alert[1], link)
		}
	}
	promtool(t, "", "test", "rules", monitoringDir+"alerts_test.yml")
}

func TestDashboardQueriesParse(t *testing.T) {
	t.Parallel()
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(readMonitoring(t, "dashboard.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for i, panel := range dashboard.Panels {
		for j, target := range panel.Targets {
			rules += fmt.Sprintf("  - {record: panel_%d_%d, expr: %q}\n", i, j, strings.ReplaceAll(target.Expr, "$__rate_interval", "1m"))
		}
	}
	path := filepath.Join(t.TempDir(), "rules.yml")
	if err := os.WriteFile(path, []byte(rules), 0o644); err != nil || !strings.Contains(rules, "expr") {
		t.Fatal("no rules were written: ", err)
	}
	promtool(t, "", "check", "rules", path)
}

// unknownMetrics returns the metrics that a text uses and a scrape lacks.
func unknownMetrics(text, scrape string) (unknown []string) {
	for _, name := range regexp.MustCompile(`\b(kahuna|process)_\w+`).FindAllString(text, -1) {
		// This one has samples only with TLS.
		if name != "kahuna_certificate_expiry_timestamp_seconds" && !regexp.MustCompile(`(?m)^`+name+`[ {]`).MatchString(scrape) {
			unknown = append(unknown, name)
		}
	}
	return unknown
}

// awaitMetrics waits until a scrape has all the lines, and returns it.
func awaitMetrics(t *testing.T, s *framework.Server, lines ...string) string {
	t.Helper()
	for limit := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		_, scrape, err := s.Get("/metrics")
		missing := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return strings.Contains(scrape, "\nkahuna_"+line+"\n") })
		if len(missing) == 0 {
			return scrape
		} else if time.Now().After(limit) {
			t.Fatalf("the metrics lack %q (%v):\n%s", missing, err, scrape)
		}
	}
}

func TestMetricsFollowTheCluster(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	var nodes []*framework.Server
	join := func(args ...string) *framework.Server {
		s, err := framework.Start(framework.ServerConfig{Binary: program, Dir: t.TempDir(), Args: args})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Kill)
		nodes = append(nodes, s)
		return s
	}
	first := join("--node-name", "first")
	conn, err := wire.Dial(first.Listen, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, line := range []string{
		"SET k 1", "SET k 2", "LPUSH k v", "LOCK l first 1", "LOCK l second 600000 WAIT 50000", "LOCKEXTEND l second 600000",
		"LEASE GRANT 1", "LEASE GRANT 600000", "EVAL return{err='INVENTED'} 0",
	} {
		if _, err := conn.Do(strings.Fields(line)...); err != nil {
			t.Fatal(err)
		}
	}
	scrape := awaitMetrics(t, first, "cluster_health 0", "partitions_under_replicated 0", "keys 1", "locks_held 1", "leases 1",
		`lease_expiries_total{kind="lock"} 1`, `lease_expiries_total{kind="lease"} 1`, "lock_hold_duration_seconds_count 1",
		"lock_wait_duration_seconds_count 1", `errors_total{prefix="WRONGTYPE"} 1`, `errors_total{prefix="other"} 1`)
	for _, name := range []string{"commit", "log_fsync"} {
		if strings.Contains(scrape, name+"_duration_seconds_count 0\n") {
			t.Errorf("no %s was timed", name)
		}
	}
	used := readMonitoring(t, "alerts.yml") + readMonitoring(t, "dashboard.json") + readMonitoring(t, "../../docs/operations/runbook.md")
	if got := unknownMetrics(used+" kahuna_node", scrape); !slices.Equal(got, []string{"kahuna_node"}) {
		t.Errorf("the unknown metrics are %q, want only the control kahuna_node", got)
	}

	join("--join", first.Peer)
	join("--join", first.Peer)
	awaitMetrics(t, nodes[1], "nodes 3", "nodes_down 0", `node_down{node="first"} 0`, "cluster_health 0", "fault_tolerance 1")
	first.Kill()
	awaitMetrics(t, nodes[1], "nodes_down 1", `node_down{node="first"} 1`, "cluster_health 1", "partitions_leaderless 0", "partitions_under_replicated 2")
	nodes[2].Kill()
	awaitMetrics(t, nodes[1], "nodes_down 2", "cluster_health 2", "partitions_leaderless 2")
	promtool(t, scrape, "check", "metrics")
}
