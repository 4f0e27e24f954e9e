package conformance

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"kahuna/client"
	"kahuna/tests/framework"
)

// operator is the test's own connection. It repeats every command until it gets a definite reply.
type operator struct {
	t *testing.T
	c *client.Client
}

func newOperator(t *testing.T, o client.Options) *operator {
	c := client.New(o)
	t.Cleanup(c.Close)
	return &operator{t, c}
}

func (o *operator) do(args ...string) *client.Reply {
	o.t.Helper()
	return &o.pipeline(args)[0]
}

func (o *operator) pipeline(commands ...[]string) (replies []client.Reply) {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	err := o.c.Try(ctx, client.Policy{Attempt: patience / 4, Repeatable: true}, func(ctx context.Context) (err error) {
		replies, err = o.c.Pipeline(ctx, commands...)
		for i := 0; err == nil && i < len(replies); i++ {
			err = replies[i].Err()
		}
		return err
	})
	if err != nil {
		o.t.Fatalf("%q: %v", commands[0], err)
	}
	return replies
}

// tokens returns the fencing tokens of a lock's holders.
func (o *operator) tokens(lock string) (all []string) {
	o.t.Helper()
	if info := o.do("LOCKINFO", lock); !info.Nil() {
		for _, holder := range info.Field("holders").Parts {
			all = append(all, fmt.Sprint(holder.Field("token").Int))
		}
	}
	slices.Sort(all)
	return all
}

// history returns every change of the keys with a prefix, as timestamp, key, revision and value.
func (o *operator) history(prefix string, since int64) (all []client.Reply) {
	o.t.Helper()
	for end := o.do("TIMESTAMP").Int; since < end; {
		page := o.do("KCHANGES", prefix, "SINCE", fmt.Sprint(since))
		since = page.Parts[0].Int
		all = append(all, page.Parts[1].Parts...)
	}
	return all
}

// cluster is three nodes with one data partition. A node keeps its addresses when it restarts.
type cluster struct {
	t       *testing.T
	binary  string
	addrs   []string // for clients
	peers   []string
	dirs    [3]string
	servers [3]*framework.Server
}

func startCluster(t *testing.T, binary string) *cluster {
	free, err := framework.FreeAddrs(6)
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, binary: binary, addrs: free[:3], peers: free[3:]}
	for i := range c.servers {
		c.dirs[i] = t.TempDir()
		c.start(i)
	}
	c.awaitHealthy()
	return c
}

func (c *cluster) start(i int) {
	args := []string{"--node-name", framework.Name(i), "--listen", c.addrs[i], "--peer-listen", c.peers[i]}
	if i > 0 {
		args = append(args, "--join", c.peers[0])
	}
	c.servers[i] = startBinary(c.t, c.binary, c.dirs[i], args...)
}

// awaitHealthy waits until every partition has three voters that are up to date.
func (c *cluster) awaitHealthy() {
	o := newOperator(c.t, client.Options{Addrs: c.addrs})
	healthy := func() bool {
		for _, partition := range []string{"0", "1"} {
			members := o.do("PARTITION", "INFO", partition).Field("members")
			if members == nil || len(members.Parts) != 3 || slices.ContainsFunc(members.Parts, func(m client.Reply) bool {
				return m.Field("votes").Text != "yes" || m.Field("answers").Text != "yes" || m.Field("caught-up").Text != "yes"
			}) {
				return false
			}
		}
		return true
	}
	if !poll(framework.PlaceMax, healthy) {
		c.t.Fatalf("the cluster is not healthy:\n%s", c.servers[0].Log())
	}
}

// leader returns the node that leads the data partition.
func (c *cluster) leader() (node int) {
	o := newOperator(c.t, client.Options{Addrs: c.addrs})
	known := func() bool {
		_, err := fmt.Sscanf(o.do("PARTITION", "INFO", "1").Field("leader").Text, "n%d", &node)
		return err == nil
	}
	if !poll(patience, known) {
		c.t.Fatal("the data partition has no leader")
	}
	return node
}

// from returns the client addresses, starting with that of a node.
func (c *cluster) from(node int) []string {
	return slices.Concat(c.addrs[node%3:], c.addrs[:node%3])
}

func (c *cluster) killAll() {
	for _, s := range c.servers {
		s.Kill()
	}
}

// startAll starts the nodes together, because none of them is ready without a majority.
func (c *cluster) startAll() {
	var starting sync.WaitGroup
	for i := range c.servers {
		starting.Go(func() { c.start(i) })
	}
	starting.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
}

// backUp returns the file of a new backup.
func (c *cluster) backUp() string {
	file := filepath.Join(c.t.TempDir(), "backup")
	if _, err := run("", c.binary, "backup", file, "--addr", strings.Join(c.addrs, ",")); err != nil {
		c.t.Fatal(err)
	}
	return file
}

// recreate replaces the cluster with an empty one at the same addresses.
func (c *cluster) recreate() { c.restore("") }

// restore replaces the cluster with one from a backup, or with an empty one if backup is "".
func (c *cluster) restore(backup string) {
	c.killAll()
	for i := range c.servers {
		c.dirs[i] = c.t.TempDir()
		if i == 0 && backup != "" {
			if _, err := run("", c.binary, "restore", backup, "--data-dir", c.dirs[0], "--sequence-skip", "0"); err != nil {
				c.t.Fatal(err)
			}
		}
		c.start(i)
	}
}
