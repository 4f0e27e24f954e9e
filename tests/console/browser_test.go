package console

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// TestBrowser runs browser.js against three nodes. TEST_BROWSER_MODULES names a node_modules
// directory with playwright-core.
func TestBrowser(t *testing.T) {
	t.Parallel()
	longtest.Need(t, "chromium", "node", "redis-cli")
	modules := os.Getenv("TEST_BROWSER_MODULES")
	if modules == "" {
		t.Fatal("TEST_BROWSER_MODULES names no node_modules directory with playwright-core")
	}
	var nodes []map[string]any
	var join []string
	backups := t.TempDir()
	for i := 1; i <= 3; i++ {
		n := start(t, append(join, "--node-name", fmt.Sprint("kahuna-prod-eu-west-n", i), "--partitions", "4", "--requirepass", "root-secret",
			"--backup-target", backups)...)
		nodes = append(nodes, map[string]any{"listen": n.Listen, "admin": n.Admin, "pid": n.PID(), "backups": backups})
		if join == nil {
			join = []string{"--join", n.Peer}
		}
	}
	cluster, _ := json.Marshal(nodes)
	chromium, _ := exec.LookPath("chromium")
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "browser.js", chromium, string(cluster))
	cmd.Env, cmd.WaitDelay = append(os.Environ(), "NODE_PATH="+modules), time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
