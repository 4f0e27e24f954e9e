package release

import (
	"context"
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

// firstCommit is release 1.0.0, whose clusters are at version 1.
const firstCommit = "94260ee"

var firstRelease = flag.String("first", "", "use this `binary` of release 1.0.0 instead of building it")

func firstBinary(t *testing.T) string {
	if *firstRelease != "" {
		return *firstRelease
	}
	if exec.Command("git", "cat-file", "-e", firstCommit+"^{commit}").Run() != nil {
		t.Skipf("commit %s is not in this clone", firstCommit)
	}
	dir := t.TempDir()
	if err := framework.Export(context.Background(), "../../..", firstCommit, dir); err != nil {
		t.Fatal(err)
	}
	path, err := framework.Build(dir, dir)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// TestUpgradeFromVersion1 takes a cluster of release 1.0.0 through the two attempts that must change
// nothing, and then kills and upgrades it.
func TestUpgradeFromVersion1(t *testing.T) {
	if *record != "" {
		t.Skip("nothing to record")
	}
	if err := framework.NoteSources("../../.."); err != nil {
		t.Fatal(err)
	}
	old, all := firstBinary(t), newMembers(t, 4)
	nodes, late := all[:3], all[3]
	for _, m := range nodes {
		m.run(old)
	}
	nodes[0].await("placement:complete", "INFO", "cluster")

	for _, m := range []*member{nodes[2], late} {
		m.spawn(binary)
		if err := m.proc.WaitExit(patience); err != nil || !strings.Contains(m.log(), "runs release 1.0.0. Nothing was changed") {
			t.Fatalf("%s did not refuse to run beside release 1.0.0: %v", m.name, err)
		}
	}
	nodes[2].run(old)
	nodes[0].await("nodes:3", "INFO", "cluster")

	killAll(nodes)
	nodes[0].spawn(binary)
	nodes[1].spawn(binary)
	nodes[0].awaitRefusal("LOADING", "node n2 at "+nodes[2].peer+" has not responded")
	killAll(nodes)
	for _, m := range nodes {
		m.spawn(old)
	}

	const keys = 20
	nodes[0].await("", "LOCK", "held", "alice", "3600000")
	for i := range keys {
		nodes[i%3].await("", "HSET", fmt.Sprint("hash", i), "field", fmt.Sprint("value", i))
	}
	killAll(nodes)
	for _, m := range nodes {
		m.spawn(binary)
	}
	for i := range keys {
		nodes[i%3].await(fmt.Sprint("value", i), "HGET", fmt.Sprint("hash", i), "field")
	}
	nodes[1].await("alice", "LOCKINFO", "held")
	nodes[2].await("cluster_version:2", "INFO", "cluster") // The nodes have upgrade-finalize set to manual.
	nodes[2].await("", "SADD", "set", "member")
	nodes[0].await("OK", "NODE", "FINALIZE")
	nodes[1].await("cluster_version:3", "INFO", "cluster")
	for _, violation := range compareReplicas(t, nodes) {
		t.Error(violation)
	}
}

func killAll(nodes []*member) {
	for _, m := range nodes {
		m.proc.Kill()
	}
}

// awaitRefusal waits until the node refuses a command with an error that has a prefix and a reason.
func (m *member) awaitRefusal(prefix, reason string) {
	m.t.Helper()
	await(m.t, func() error {
		conn, err := wire.Dial(m.client, patience)
		if err != nil {
			return err
		}
		defer conn.Close()
		r, err := conn.Do("GET", "k")
		if err == nil && (!strings.HasPrefix(r.Err(), prefix) || !strings.Contains(r.Err(), reason)) {
			err = fmt.Errorf("%s: GET returned %s, want %s with %q", m.name, r, prefix, reason)
		}
		return err
	})
}
