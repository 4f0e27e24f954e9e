package e2e

import (
	"net"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

// TestStreamsGuide runs each transaction of the guide twice, as a client does after a lost reply.
func TestStreamsGuide(t *testing.T) {
	longtest.Need(t, "redis-cli")
	const page = "../../docs/guide/streams.md"
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--partitions", "4"}})
	c, sh := connect(t, s.Listen), docrun.NewShell(t, program)
	host, port, _ := net.SplitHostPort(s.Listen)
	sh.Replace = []string{"redis-cli", "redis-cli -e -h " + host + " -p " + port, "60000", "0"}
	prints := func(block, want string) {
		t.Helper()
		if got := strings.Join(strings.Fields(sh.Run(block)), " "); got != want {
			t.Fatalf("%s\nprints %q, want %q", block, got, want)
		}
	}

	publish := docrun.Blocks(t, page, "Change state and publish an event", 1)[0]
	prints(publish, "1")
	prints(publish, "1")
	expect(t, c, `$"paid"`, "HGET", "order:17", "state")
	expect(t, c, "1", "XLEN", "payments")

	id := do(t, c, "XRANGE", "payments", "-", "+").Parts[0].Parts[0].Text
	consume := docrun.Blocks(t, page, "Handle each entry exactly once", 3)
	prints(consume[0], "OK payments "+id+" invoice 1 amount 250")
	prints(consume[1], "0-0 "+id+" invoice 1 amount 250")
	sh.Env = []string{"id=" + id, "amount=250"}
	prints(consume[2], "1")
	prints(consume[2], "0")
	prints(consume[1], "0-0")
	expect(t, c, `$"250"`, "GET", "revenue")
}
