package compat

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

// TestSentinelPortHasRedisHandshakes compares the commands of the two Sentinels. Kahuna's needs no login, so it omits
// those that administer the server or other clients.
func TestSentinelPortHasRedisHandshakes(t *testing.T) {
	longtest.Need(t, "redis-server")
	addrs, err := framework.FreeAddrs(2)
	must(t, err)
	host, port, _ := net.SplitHostPort(addrs[0])
	settings := filepath.Join(t.TempDir(), "sentinel.conf")
	must(t, os.WriteFile(settings, nil, 0o600))
	redis := exec.Command("redis-server", settings, "--sentinel", "--bind", host, "--port", port)
	must(t, redis.Start())
	defer redis.Wait()
	defer redis.Process.Kill()
	node, err := framework.Start(framework.ServerConfig{Binary: kahunaPath, Dir: t.TempDir(), Args: []string{"--sentinel-listen", addrs[1]}})
	must(t, err)
	defer node.Kill()

	omitted := []string{"acl|", "sentinel|", "publish", "shutdown", "client|kill", "client|list", "client|pause", "client|unpause", "client|unblock"}
	theirs, ours := commandNames(t, addrs[0]), commandNames(t, addrs[1])
	for _, name := range theirs {
		administers := slices.ContainsFunc(omitted, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if !administers && !slices.Contains(ours, name) {
			t.Errorf("only Redis's Sentinel has %s", name)
		}
	}
	reference, kahuna := scripttest.Dial(t, addrs[0]), scripttest.Dial(t, addrs[1])
	for _, line := range []string{
		"CLIENT TRACKINGINFO", "CLIENT GETREDIR", "CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES", "CLIENT TRACKING OFF",
		"CLIENT TRACKING ON BCAST PREFIX app: NOLOOP", "CLIENT NO-EVICT ON", "CLIENT REPLY ON", "CLIENT SETNAME app", "ACL WHOAMI",
	} {
		want, err := reference(strings.Fields(line))
		must(t, err)
		if got, err := kahuna(strings.Fields(line)); got != want {
			t.Errorf("%s returned %q, %v; Redis returns %q", line, got, err, want)
		}
	}
}

// commandNames waits for a server to listen, and returns its commands and subcommands.
func commandNames(t *testing.T, addr string) (names []string) {
	conn, err := wire.Dial(addr, waitMax)
	for began := time.Now(); err != nil && time.Since(began) < waitMax; conn, err = wire.Dial(addr, waitMax) {
		time.Sleep(10 * time.Millisecond)
	}
	must(t, err)
	defer conn.Close()
	reply, err := conn.Do("COMMAND", "LIST")
	must(t, err)
	for _, part := range reply.Parts {
		names = append(names, part.Text)
	}
	if !slices.Contains(names, "client|id") {
		t.Fatalf("COMMAND LIST at %s returned %v", addr, reply)
	}
	return names
}
