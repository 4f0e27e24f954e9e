package system

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kahuna/tests/framework"
)

func TestParseStat(t *testing.T) {
	line := "42 (a) b) S 1 42 42 0 -1 4194560 100 0 0 0 150 50 0 0 20 0 8 0 100 1000000 25 18446744073709551615 1"
	u, err := parseStat([]byte(line))
	if err != nil || u.CPU != 2*time.Second || u.RSSBytes != 25*int64(os.Getpagesize()) {
		t.Errorf("%+v, %v", u, err)
	}
	for _, bad := range []string{"", "42 (x) S 1", strings.Replace(line, " 150 ", " x ", 1)} {
		if _, err := parseStat([]byte(bad)); err == nil {
			t.Errorf("%q: no error", bad)
		}
	}
}

func TestSumSyncs(t *testing.T) {
	text := "# TYPE etcd_disk_wal_fsync_duration_seconds histogram\n" +
		"etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.001\"} 7\n" +
		"etcd_disk_wal_fsync_duration_seconds_sum 0.5\n" +
		"etcd_disk_wal_fsync_duration_seconds_count 10\n" +
		"etcd_disk_backend_commit_duration_seconds_count 3\n" +
		"kahuna_log_fsyncs_total{store=\"1\"} 2e+1\nkahuna_log_fsync_total 4\n" +
		"kahuna_log_fsync_duration_seconds_count 4\n" // the same syncs again
	if n, ok := sumSamples(syncCounters, text); !ok || n != 37 {
		t.Errorf("%v %v, want 37", n, ok)
	}
	if _, ok := sumSamples(syncCounters, "go_goroutines 5\n"); ok {
		t.Error("no sync counter, but a sum")
	}
}

func TestLoggedSumsAllNodes(t *testing.T) {
	inst := &Instance{System: System{kahuna: true}}
	var node *httptest.Server
	for range 3 {
		node = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, "kahuna_operations_written_total 7\nkahuna_operations_read_total 100\n")
		}))
		defer node.Close()
		inst.Listen = append(inst.Listen, []string{node.Listener.Addr().String()})
	}
	if n, ok := inst.Logged(t.Context()); !ok || n != 21 {
		t.Errorf("%v %v, want 21", n, ok)
	}
	node.Close()
	if n, ok := inst.Logged(t.Context()); ok {
		t.Errorf("a node is down, but the sum is %v", n)
	}
}

func TestParseTransactions(t *testing.T) {
	if n, ok := parseTransactions("Outstanding: 0\nZxid: 0x20000001f\nMode: follower\n"); !ok || n != 31 {
		t.Errorf("%v %v, want 31", n, ok)
	}
	if _, ok := parseTransactions(""); ok {
		t.Error("no zxid, but a count")
	}
}

func TestFreeAddrsDiffer(t *testing.T) {
	addrs, err := framework.FreeAddrs(4)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, a := range addrs {
		if seen[a] || !strings.HasPrefix(a, "127.0.0.1:") {
			t.Errorf("%v", addrs)
		}
		seen[a] = true
	}
}

// script is a system that is a shell script, ready when it has written its pid.
func script(t *testing.T, body string) (System, string) {
	t.Helper()
	pidFile := filepath.Join(t.TempDir(), "pid")
	return System{Name: "script", Program: "/bin/sh", ports: 1, metrics: -1,
		args: func(System, string, [][]string, int) []string {
			return []string{"-c", strings.ReplaceAll(body, "PIDFILE", pidFile)}
		},
		probe: func(context.Context, string) error {
			_, err := os.Stat(pidFile)
			return err
		}}, pidFile
}

func TestStartAndStop(t *testing.T) {
	parent := t.TempDir()
	s, _ := script(t, `echo $$ > PIDFILE; exec sleep 60`)
	inst, err := Start(t.Context(), s, parent)
	if err != nil {
		t.Fatal(err)
	}
	if err := inst.Exited(); err != nil || inst.Ready <= 0 {
		t.Errorf("running: %v, ready %v", err, inst.Ready)
	}
	if err := inst.Stop(); err != nil {
		t.Error(err)
	}
	if inst.Exited() == nil {
		t.Error("still running after Stop")
	}
	if _, err := os.Stat(filepath.Join(parent, "script")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory is left: %v", err)
	}
}

func TestAServerThatDiesIsReportedWithItsLog(t *testing.T) {
	s, _ := script(t, `echo no such option >&2; exit 3`)
	_, err := Start(t.Context(), s, t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "exit status 3") || !strings.Contains(err.Error(), "no such option") {
		t.Errorf("%v", err)
	}
}

func TestStartEndsWhenCancelled(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	s, _ := script(t, `exec sleep 60`)
	if _, err := Start(ctx, s, t.TempDir()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
}
