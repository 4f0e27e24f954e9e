package release

import (
	"fmt"
	"strings"
	"testing"

	"kahuna/tests/framework/wire"
)

// TestUpgradeOfAllNodesAtOnce takes a cluster through the two attempts that must change nothing, and then
// kills and upgrades it. It compiles only the oldest and the newest release that need such an upgrade.
// TestStoredData covers the data of those in between.
func TestUpgradeOfAllNodesAtOnce(t *testing.T) {
	for _, release := range []string{releases[0], "1.9.0"} {
		t.Run(release, func(t *testing.T) { testUpgradeOfAllNodesAtOnce(t, release) })
	}
}

func testUpgradeOfAllNodesAtOnce(t *testing.T, release string) {
	old, all := releasedBinary(t, release), newMembers(t, 4)
	nodes, late := all[:3], all[3]
	for _, m := range nodes {
		m.run(old)
	}
	nodes[0].await("placement:complete", "INFO", "cluster")

	nodes[2].expectRefusalBeside(release)
	late.expectRefusalBeside(release)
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
	nodes[2].await("cluster_version:10", "INFO", "cluster") // The nodes have upgrade-finalize set to manual.
	nodes[2].await("", "XADD", "stream", "*", "field", "value")
	nodes[0].await("OK", "NODE", "FINALIZE")
	nodes[1].await("cluster_version:11", "INFO", "cluster")
	for _, violation := range compareReplicas(t, nodes) {
		t.Error(violation)
	}
}

// Release 1.10.0 also serves at version 9. A rolling upgrade needs it to be finalized.
func TestRollingUpgradeNeedsFinalizedRelease(t *testing.T) {
	old := releasedBinary(t, previous)
	nodes := unfinalizedCluster(t, old)
	nodes[1].expectRefusalBeside(previous)
	nodes[1].run(old)
	nodes[0].await("OK", "NODE", "FINALIZE")
	nodes[1].run(binary)
	nodes[1].await("1.9.0", "GET", "written-by")
}

func TestUpgradeOfUnfinalizedReleaseAtOnce(t *testing.T) {
	old := releasedBinary(t, previous)
	nodes := unfinalizedCluster(t, old)
	killAll(nodes)
	for _, m := range nodes {
		m.spawn(binary)
	}
	for _, m := range nodes {
		m.await("1.9.0", "GET", "written-by")
		m.await("cluster_version:10", "INFO", "cluster")
	}
	nodes[1].run(old) // The way back is still open.
	nodes[1].await("1.9.0", "GET", "written-by")
}

// unfinalizedCluster returns two nodes that run an old binary at version 9, with a key that release 1.9.0 has written.
func unfinalizedCluster(t *testing.T, old string) []*member {
	nodes := newMembers(t, 2)
	nodes[0].run(releasedBinary(t, "1.9.0"))
	nodes[0].await("OK", "SET", "written-by", "1.9.0")
	for _, m := range nodes {
		m.manual = true
		m.run(old)
	}
	nodes[1].await("cluster_version:9", "INFO", "cluster")
	return nodes
}

// expectRefusalBeside starts the current build, and checks that it exits because of another node's release.
func (m *member) expectRefusalBeside(release string) {
	m.t.Helper()
	m.spawn(binary)
	if err := m.proc.WaitExit(patience); err != nil || !strings.Contains(m.log(), release+". Nothing was changed") {
		m.t.Fatalf("%s did not refuse to run beside release %s: %v", m.name, release, err)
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
