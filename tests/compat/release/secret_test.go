package release

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kahuna/client"
)

// counters draws from sequences until it is stopped. Any error, gap or repetition fails the test.
type counters struct {
	calls atomic.Int64
	stop  func()
}

func startCounters(t *testing.T, nodes []*member) *counters {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	c := &counters{stop: func() { cancel(); running.Wait() }}
	t.Cleanup(c.stop)
	for i := range 6 {
		o := client.Options{Password: nodes[0].password, NoRouting: true}
		for j := range nodes {
			o.Addrs = append(o.Addrs, nodes[(i+j)%len(nodes)].client)
		}
		running.Go(func() {
			pool := client.NewPool(o)
			defer pool.Close()
			for want := int64(1); ctx.Err() == nil; want++ {
				call, cancel := context.WithTimeout(context.Background(), patience)
				got, err := pool.Sequence(fmt.Sprint("s", i)).Next(call)
				cancel()
				if got != want || err != nil {
					t.Errorf("sequence %d returned %d, %v, want %d", i, got, err, want)
					return
				}
				c.calls.Add(1)
				time.Sleep(5 * time.Millisecond)
			}
		})
	}
	return c
}

// throughEach waits until every node has written, and the counters have advanced.
func (c *counters) throughEach(t *testing.T, nodes []*member) {
	t.Helper()
	want := c.calls.Load() + 60
	for _, m := range nodes {
		m.await("OK", "SET", "k", m.name)
	}
	await(t, func() error {
		if n := c.calls.Load(); n < want && !t.Failed() {
			return fmt.Errorf("the clients have made %d calls, want %d", n, want)
		}
		return nil
	})
}

// upgradeTwice upgrades a running cluster of the release, rolls it back, upgrades it again and finalizes.
func upgradeTwice(t *testing.T, nodes []*member, old string) *counters {
	nodes[0].await("placement:complete", "INFO", "cluster")
	c := startCounters(t, nodes)
	for _, program := range []string{binary, old, binary} {
		for _, m := range nodes {
			m.run(program)
			c.throughEach(t, nodes)
		}
	}
	nodes[0].await("OK", "NODE", "FINALIZE")
	for _, m := range nodes {
		m.await("cluster_version:11", "INFO", "cluster")
	}
	c.throughEach(t, nodes)
	return c
}

func TestUpgradeAndRotationWithASecret(t *testing.T) {
	old, nodes := releasedBinary(t, previous), newMembers(t, 3)
	write := func(m *member, name, content string) string {
		path := filepath.Join(m.dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const first, second = "the secret of the release", "the secret after the rotation"
	for _, m := range nodes {
		m.args = []string{"--cluster-secret-file", write(m, "secret", first), "--cluster-secret-alternate-file", filepath.Join(m.dir, "alternate")}
		m.run(old)
	}
	c := upgradeTwice(t, nodes, old)

	const reloaded = "reloaded the settings"
	for _, step := range []func(*member){
		func(m *member) { write(m, "alternate", first); write(m, "secret", second) },
		func(m *member) { os.Remove(filepath.Join(m.dir, "alternate")) },
	} {
		for i, m := range nodes {
			before := strings.Count(m.log(), reloaded)
			step(m)
			_ = m.proc.Signal(syscall.SIGHUP) // The wait below reports a failure.
			await(t, func() error {
				if strings.Count(m.log(), reloaded) == before {
					return fmt.Errorf("%s has not reloaded", m.name)
				}
				return nil
			})
			nodes[(i+1)%3].run(binary) // Only new connections prove the secret.
			c.throughEach(t, nodes)
		}
	}
	c.stop()
}

// The members need not prove the password, so a node that has missed its change still connects. A new node must.
func TestUpgradeWithOnlyAPassword(t *testing.T) {
	old, all := releasedBinary(t, previous), newMembers(t, 4)
	nodes, late := all[:3], all[3]
	for _, m := range nodes {
		m.run(old)
	}
	nodes[0].await("OK", "CONFIG", "SET", "requirepass", "first")
	for _, m := range all {
		m.password = "first"
	}
	upgradeTwice(t, nodes, old).stop()

	nodes[2].stop()
	nodes[0].await("OK", "CONFIG", "SET", "requirepass", "second")
	for _, m := range all {
		m.password = "second"
	}
	nodes[2].run(binary)
	nodes[2].await("OK", "SET", "k", "v")

	late.spawn(binary)
	await(t, func() error {
		if !strings.Contains(late.log(), "password") {
			return fmt.Errorf("the node without the password has not logged why it cannot join")
		}
		return nil
	})
	nodes[0].await("nodes:3", "INFO", "cluster")
	late.args = []string{"--requirepass", "second"}
	late.run(binary)
	nodes[0].await("nodes:4", "INFO", "cluster")
}

// The members of 1.9.0 have no peer key, and these have no setting from which they could prove the password.
func TestUpgradeOfAllNodesWithOnlyAPassword(t *testing.T) {
	old, nodes := releasedBinary(t, "1.9.0"), newMembers(t, 3)
	for _, m := range nodes {
		m.run(old)
	}
	nodes[0].await("placement:complete", "INFO", "cluster")
	nodes[0].await("OK", "CONFIG", "SET", "requirepass", "stored")
	for _, m := range nodes {
		m.password = "stored"
		m.await("OK", "SET", "k", m.name)
	}
	for range 2 { // The second start needs the key.
		killAll(nodes)
		for _, m := range nodes {
			m.spawn(binary)
		}
		for _, m := range nodes {
			m.await("OK", "SET", "k", m.name)
			m.await("cluster_version:10", "INFO", "cluster")
		}
	}
}
