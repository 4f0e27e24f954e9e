package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/status/health"
	"kahuna/tests/framework"
)

func TestStatus(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	k := startTrio(t, ctx)
	await := func(addrs string, wantCode int, parts ...string) {
		t.Helper()
		k.until(t, ctx, "the status is as expected", func() error {
			code, out, stderr := command(t, "status", "--addr", addrs)
			for _, part := range parts {
				if code != wantCode || !strings.Contains(out, part) {
					return fmt.Errorf("want exit code %d and %q, got %d:\n%s%s", wantCode, part, code, out, stderr)
				}
			}
			return nil
		})
	}
	first, last := k.servers[0].Listen, k.servers[2].Listen
	await(first, 0, "healthy: 3 nodes up, 4 partitions available", "1 node may be lost", " ms\nLast backup: none")

	k.servers[2].Kill()
	await(last+","+first, 1, "degraded: 1 of 3 nodes down: n2", "0 nodes may be lost", "down for ", "2 of 3 replicas reachable (n2 down)")
	await(last, 2, "unavailable: no server returned a report")

	k.servers[1].Kill()
	await(first, 2, "has no leader: 1 of 3 replicas reachable (n1, n2 down)", "n0 cannot reach a majority")
	code, out, _ := command(t, "status", "--json", "--addr", first)
	var r health.Report
	if err := json.Unmarshal([]byte(out), &r); err != nil || code != 2 || !r.Stale || r.StaleMilli == 0 || len(r.Nodes) != 3 || r.Nodes[1].Build == "" {
		t.Errorf("exit code %d, error %v, output %s", code, err, out)
	}
}

func TestStatusOfALoneNode(t *testing.T) {
	t.Parallel()
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--requirepass", "secret"}})
	if code, _, stderr := command(t, "status", "--addr", s.Listen); code != 77 {
		t.Errorf("without the password the exit code is %d: %s", code, stderr)
	}
	code, out, _ := command(t, "status", "--addr", s.Listen, "--password", "secret")
	if code != 0 || !strings.Contains(out, "Warning: a single node has no redundancy") {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}

func TestLockQueueAndHistory(t *testing.T) {
	t.Parallel()
	s := start(t, framework.ServerConfig{Dir: t.TempDir()})
	c := connect(t, s.Listen)
	token := do(t, c, "LOCK", "job", "first", "600000").Int
	for i, args := range [][]string{{"second"}, {"third", "SHARED"}} {
		if err := connect(t, s.Listen).Send(append([]string{"LOCK", "job", args[0], "600000", "WAIT", "600000"}, args[1:]...)); err != nil {
			t.Fatal(err)
		}
		for limit := time.Now().Add(replyTimeout); len(do(t, c, "LOCKQUEUE", "job").Parts) <= i; time.Sleep(time.Millisecond) {
			if time.Now().After(limit) {
				t.Fatalf("%s does not appear in the queue", args[0])
			}
		}
	}
	queue := do(t, c, "LOCKQUEUE", "job").Parts
	if queue[0].Field("owner").Text != "second" || queue[1].Field("owner").Text != "third" || queue[1].Field("mode").Text != "shared" {
		t.Errorf("the queue is %v", queue)
	}
	expect(t, c, "[(nil) []]", "LOCKHISTORY", "job")
	do(t, c, "UNLOCK", "job", "first")
	holds := do(t, c, "LOCKHISTORY", "job").Parts[1].Parts
	if len(holds) != 1 || holds[0].Field("token").Int != token || holds[0].Field("released-ms").Int < holds[0].Field("acquired-ms").Int {
		t.Errorf("the history is %v, want the hold with token %d", holds, token)
	}
	expect(t, c, "[(nil) []]", "LOCKHISTORY", "job", "ASOF", fmt.Sprint(token))
}
