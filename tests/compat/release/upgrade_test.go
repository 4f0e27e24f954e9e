package release

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kahuna/tests/checker/audit"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
	"kahuna/tests/workload"
)

// member is a node that keeps its directory and addresses when its binary changes.
type member struct {
	t            *testing.T
	name, dir    string
	client, peer string
	admin, join  string
	proc         *framework.Process
	args         []string // further flags
	password     string
	manual       bool // whether a release, too, gets upgrade-finalize set to manual
}

// patience bounds every wait. It allows for a heavily loaded machine.
const patience = 2 * time.Minute

// await waits until missing returns nil.
func await(t *testing.T, missing func() error) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for err := missing(); err != nil; err = missing() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out: %v", err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func newMembers(t *testing.T, n int) (all []*member) {
	addrs, err := framework.FreeAddrs(3 * n)
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		m := &member{t: t, name: framework.Name(i), dir: t.TempDir(), client: addrs[3*i], peer: addrs[3*i+1], admin: addrs[3*i+2]}
		if i > 0 {
			m.join = all[0].peer
		}
		t.Cleanup(func() {
			if m.proc != nil {
				m.proc.Kill()
			}
			if t.Failed() {
				t.Logf("log of %s:\n%s", m.name, m.log())
			}
		})
		all = append(all, m)
	}
	return all
}

// spawn stops the node if it is running, and starts a binary without waiting for it.
func (m *member) spawn(program string) {
	m.t.Helper()
	m.stop()
	const free = "127.0.0.1:0"
	args := framework.ServerArgs(filepath.Join(m.dir, "data"), m.client, free, m.peer, m.admin)
	args = append(args, "--node-name", m.name, "--partitions", "2", "--log-segment-bytes", "8388608")
	args = append(args, m.args...)
	if m.join != "" {
		args = append(args, "--join", m.join)
	}
	if program == binary || m.manual {
		args = append(args, "--upgrade-finalize", "manual")
	}
	var err error
	if m.proc, err = framework.StartProcess(exec.Command(program, args...), filepath.Join(m.dir, "log")); err != nil {
		m.t.Fatal(err)
	}
}

// run is spawn, and waits until the node serves.
func (m *member) run(program string) {
	m.t.Helper()
	m.spawn(program)
	m.await("", "GET", "k")
}

func (m *member) stop() {
	m.t.Helper()
	if m.proc == nil || !m.proc.Running() {
		return
	}
	_ = m.proc.Signal(syscall.SIGTERM) // The wait below reports a failure.
	if err := m.proc.WaitExit(patience); err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) log() string {
	b, _ := os.ReadFile(filepath.Join(m.dir, "log"))
	return string(b)
}

// await repeats a command until its reply contains want. An error reply counts only if want starts
// with ERR.
func (m *member) await(want string, args ...string) {
	m.t.Helper()
	await(m.t, func() error {
		if !m.proc.Running() {
			m.t.Fatalf("%s has exited", m.name)
		}
		conn, err := wire.Dial(m.client, patience)
		if err != nil {
			return err
		}
		defer conn.Close()
		if m.password != "" {
			_, _ = conn.Do("AUTH", m.password) // The next reply shows a failure.
		}
		r, err := conn.Do(args...)
		if err == nil && (!strings.Contains(r.Text+r.String(), want) || r.Err() != "" && !strings.HasPrefix(want, "ERR")) {
			err = fmt.Errorf("%s: %q returned %s, want %q", m.name, args, r, want)
		}
		return err
	})
}

// TestRollingUpgrade upgrades a cluster of a release under load, rolls one node back and upgrades it
// again. It then finalizes.
func TestRollingUpgrade(t *testing.T) {
	old, all := releasedBinary(t, previous), newMembers(t, 4)
	nodes, late := all[:3], all[3]
	nodes[0].run(old)
	nodes[1].run(old)
	nodes[2].run(binary) // A new node of this build joins at the cluster's version, and can go back.
	nodes[0].await("placement:complete", "INFO", "cluster")

	w := workload.New("u.", 1)
	newClient := func() *workload.Client {
		var targets []workload.Target
		for _, m := range nodes {
			targets = append(targets, w.NewConn(m.name, m.client))
		}
		return w.NewClient(targets...)
	}
	for range 3 {
		w.Go(newClient(), 10*time.Millisecond, (*workload.Client).Mixed)
	}
	stopClients := sync.OnceFunc(w.Stop)
	defer stopClients()
	checkWatches, stopWatches := startWatches(t, nodes)
	defer stopWatches()
	// progress makes m the leader of a partition and waits until clients have made more calls.
	progress := func(m *member) {
		t.Helper()
		m.await("OK", "PARTITION", "LEADER", "1", m.name)
		checkWatches(m)
		want := len(w.Events()) + 60
		await(t, func() error {
			if n := len(w.Events()); n < want {
				return fmt.Errorf("the clients have made %d calls, want %d", n, want)
			}
			return nil
		})
	}
	install := func(m *member, program string) {
		t.Helper()
		m.run(program)
		progress(m)
	}
	progress(nodes[2])
	install(nodes[0], binary)
	install(nodes[1], binary)
	nodes[1].await("cluster_version:10", "INFO", "cluster")
	install(nodes[2], old)
	nodes[0].await(previous, "NODE", "INFO", "n2")
	nodes[0].await("ERR cannot finalize the upgrade: node n2 runs build "+previous, "NODE", "FINALIZE")
	install(nodes[2], binary)
	finalize(t, nodes, late, old, progress)

	stopClients()
	stopWatches()
	client := newClient()
	defer client.Close()
	if err := w.Finish(client.Asker(func(try func() error) error { await(t, try); return nil })); err != nil {
		t.Fatal(err)
	}
	if found := slices.Concat(w.Check(t.TempDir()), compareReplicas(t, nodes)); len(found) > 0 {
		t.Error(workload.Summary(found))
	}
}

// finalize raises the cluster version, and checks that the old binary can then neither start on a member nor join as late.
func finalize(t *testing.T, nodes []*member, late *member, old string, progress func(*member)) {
	nodes[0].await("OK", "NODE", "FINALIZE")
	for _, m := range nodes {
		m.await("cluster_version:11", "INFO", "cluster")
	}
	progress(nodes[0])

	late.spawn(old)
	nodes[1].spawn(old)
	if err := nodes[1].proc.WaitExit(patience); err != nil || !strings.Contains(nodes[1].log(), "upgrade Kahuna") {
		t.Fatalf("the release was not refused at start: %v", err)
	}
	nodes[1].run(binary)
	progress(nodes[1])
	await(t, func() error {
		if want := "the cluster is at version 11"; !strings.Contains(late.log(), want) {
			return fmt.Errorf("the joining release has not logged %q", want)
		}
		return nil
	})
	late.stop()
	nodes[0].await("nodes:3", "INFO", "cluster")
}

// compareReplicas stops the nodes and returns the violations in their stores. It restarts them
// until it finds all replicas at the same log index.
func compareReplicas(t *testing.T, nodes []*member) (violations []string) {
	await(t, func() error {
		for _, m := range nodes {
			if !m.proc.Running() {
				m.spawn(binary)
			}
		}
		for _, m := range nodes {
			m.await("", "DBSIZE")
		}
		time.Sleep(time.Second) // Followers learn the commit index with the next heartbeat.
		for _, m := range nodes {
			m.await("OK", "SAVE")
		}
		for _, m := range nodes {
			m.proc.Kill()
		}
		var stores []*audit.Store
		for _, m := range nodes {
			s, err := audit.Read(m.name, filepath.Join(m.dir, "data", "store"), "")
			if err != nil {
				t.Fatal(err)
			}
			stores = append(stores, s)
		}
		report := audit.Check(stores, time.Hour.Milliseconds())
		if violations = report.Violations; len(violations) == 0 && len(report.Behind) > 0 {
			return fmt.Errorf("a replica is behind: %s", report.Behind[0])
		}
		return nil
	})
	return violations
}
