package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"kahuna/internal/app/exit"
)

func TestParseAddresses(t *testing.T) {
	for list, want := range map[string]string{
		"db1, 10.1.1.1,[::1]:7 ::2,":           "[db1:6379 10.1.1.1:6379 [::1]:7 [::2]:6379] {  false }",
		"redis://db1/":                         "[db1:6379] {  false }",
		"REDISS://ann:a%2Fb@,c/@db1:7,db2/3\n": "[db1:7 db2:6379] {ann a/b@,c/ true 3}",
		"redis://:pw@db1, redis://:pw@[::1]":   "[db1:6379 [::1]:6379] { pw false }",
	} {
		addrs, a, err := parseAddresses(list)
		if got := fmt.Sprint(addrs, " ", a); err != nil || got != want {
			t.Errorf("%q: got %s, %v; want %s", list, got, err, want)
		}
	}
	for _, list := range []string{
		"6379", ":6379", "redis://:hunter2@:6379", "h:", "h:99999", "ann:hunter2@h", "http://ann:hunter2@h", "redis://ann:hunter2", "redis://:hunter2@", "redis://:hunter2%@h",
		"redis://h/hunter2", "redis://h?password=hunter2", "redis://:hunter2@a,rediss://:hunter2@b",
	} {
		if _, _, err := parseAddresses(list); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v", list, err)
		}
	}
}

func TestPingReadyReadsTheServersSettings(t *testing.T) {
	var ready atomic.Bool
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" || !ready.Load() {
			http.Error(w, "no leader", http.StatusServiceUnavailable)
		}
	}))
	defer admin.Close()
	file := filepath.Join(t.TempDir(), "k.toml")
	// The server has join and the S3 settings from elsewhere, and the probe cannot read the password.
	const others = "bootstrap-expect = 3\nbackup-target = 's3://backups'\nrequirepass-file = '/nonexistent'\n"
	if err := os.WriteFile(file, fmt.Appendf([]byte(others), "admin-listen = %q", admin.Listener.Addr()), 0o600); err != nil {
		t.Fatal(err)
	}
	timeout := "--timeout=" + testTimeout.String()
	if code, _, log := command(nil, "ping", "--ready", "--config", file, timeout); code != exit.Unavailable || !strings.Contains(log, "no leader") {
		t.Errorf("not ready: exit %d, logged %q", code, log)
	}
	ready.Store(true)
	if code, out, log := command([]string{"KAHUNA_CONFIG=" + file}, "ping", "--ready", timeout); code != 0 || out != "ready\n" {
		t.Errorf("ready: exit %d, printed %q, logged %q", code, out, log)
	}
}
