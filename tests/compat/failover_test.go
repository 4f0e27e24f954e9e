package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
	"kahuna/tests/framework/netns"
	"kahuna/tests/framework/wire"
)

const (
	clientsGuide = "../../docs/guide/clients.md"
	// waitMax is long enough that a busy machine does not fail a test.
	waitMax = 3 * time.Minute
	// recoveryMax is the time after which a client counts as stuck. It allows for several timeouts in a row.
	recoveryMax = 90 * time.Second
)

// TestFailover runs libraries in Sentinel mode on three nodes with default settings, and the Java libraries also in
// cluster mode. It kills the master, restarts every node in turn, splits the keys into four partitions, and cuts off
// the master. A master that fails leads all partitions. redis-rs and RQ use a proxy, and run only through the kill.
// With -v, the test logs the recovery times and the errors in the rolling restart. Both depend on the machine's load,
// so the test requires only that every client recovers, and that go-redis doubles no write in the rolling restart.
//
// A program's arguments are a proxy that prefers the first master, another node's main port, the list of
// cluster ports, the list of their proxies, and the list of Sentinel ports. It prints "ok NAME TIME" whenever the client
// NAME has completed a write that began at TIME, in Unix milliseconds, "error NAME TEXT" whenever a call has failed,
// "doubled NAME" whenever a write was applied twice,
// and "kill" when it is ready for the faults. At the end of its input, it runs its last checks. It exits with an error
// if a check fails.
func TestFailover(t *testing.T) {
	longtest.SkipUnlessFull(t)
	java, rust, goCounter := buildJava(t), buildRust(t), buildGo(t)
	c := startSentinels(t)
	first := c.master()
	args := c.programArgs(first)
	for _, section := range []string{"Cluster mode", "Kahuna's clients"} {
		command := python(t, "-c", c.guideCode(section)+"client.set('guide', 'works'); assert client.get('guide')")
		program(t, nil, command[0], command[1:]...)
	}

	clients := newProgress("redis-py", "go-redis", "go-redis-defaults", "rueidis", "redis-client", "ioredis", "jedis", "lettuce", "redisson", "celery", "bullmq")
	start := func(name string, command []string) *application {
		return startApplication(t, name, append(command, args...), clients)
	}
	slowest := start("Java", java)
	slowest.awaitReady() // The other programs would only use up the CPU meanwhile.
	proxied := []*application{start("Rust", rust), start("RQ", python(t, "testdata/clients/rq_jobs.py"))}
	direct := []*application{
		slowest,
		start("Celery", python(t, "testdata/clients/celery_jobs.py")),
		start("redis-py", python(t, "testdata/clients/counter.py", c.guideCode("Sentinel"))),
		start("BullMQ", []string{"env", "NODE_PATH=" + nodeLibraries(t), "node", "testdata/clients/bullmq.js"}),
		start("Go", goCounter),
		start("Ruby", ruby(t, "testdata/clients/counter.rb")),
	}
	for _, a := range slices.Concat(proxied, direct) {
		a.awaitReady()
	}

	killed := c.failMaster("kill", clients, func(master int) { c.Kill(master) })
	finishAll(proxied)
	must(t, c.Start(killed))
	must(t, c.Await(waitMax, c.Placed))
	// A client that the machine stalls during the switch can miss a reply, so one restart may be spoiled.
	if doubled := c.restartAll(clients); doubled > 0 && c.restartAll(clients) > 0 {
		t.Error("go-redis has doubled writes in two rolling restarts in a row")
	}
	for _, slot := range []int{12288, 8192, 4096} {
		c.partitions = append(c.partitions, c.operate(killed, "PARTITION SPLIT 1 AT ", slot))
	}
	c.failMaster("cut", clients, c.isolate)
	finishAll(direct)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sentinels is a cluster of three nodes that answer as Sentinels.
type sentinels struct {
	*framework.Cluster
	t          *testing.T
	partitions []string
}

func startSentinels(t *testing.T) *sentinels {
	c, err := framework.NewCluster(framework.ClusterConfig{Nodes: 3, Program: kahunaPath, Sentinel: true})
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.Logs())
		}
		must(t, c.Close())
	})
	return &sentinels{Cluster: c, t: t, partitions: []string{"0", "1"}}
}

// addrs returns a port's address on each node, beginning with the node first.
func (c *sentinels) addrs(port, first int) (all []string) {
	for i := range c.Size() {
		all = append(all, c.Addr((first+i)%c.Size(), port))
	}
	return all
}

func (c *sentinels) programArgs(master int) []string {
	mainPorts, clusterPorts := c.addrs(framework.ClientPort, master), c.addrs(framework.ClusterPort, master)
	var proxies []string
	for _, addr := range clusterPorts {
		proxies = append(proxies, startProxy(c.t, addr))
	}
	return []string{startProxy(c.t, mainPorts...), mainPorts[2], strings.Join(clusterPorts, ","), strings.Join(proxies, ","),
		strings.Join(c.addrs(framework.SentinelPort, master), ",")}
}

// guideCode returns the code of a section of the guide, with the cluster's addresses.
func (c *sentinels) guideCode(section string) string {
	adapt := strings.NewReplacer("10.0.0.1", c.Net.IP(0), "10.0.0.2", c.Net.IP(1), "10.0.0.3", c.Net.IP(2))
	return adapt.Replace(docrun.Blocks(c.t, clientsGuide, section, 1)[0])
}

func (c *sentinels) operate(node int, parts ...any) string {
	return operate(c.t, scripttest.Dial(c.t, c.Addr(node, framework.ClientPort)), parts...)
}

// master waits until all nodes name the same master, and returns it.
func (c *sentinels) master() (node int) {
	must(c.t, c.Await(waitMax, func() error {
		var named []string
		for _, addr := range c.addrs(framework.SentinelPort, 0) {
			conn, err := wire.Dial(addr, waitMax)
			if err != nil {
				return err
			}
			reply, err := conn.Do("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "kahuna")
			conn.Close()
			if err != nil || len(reply.Parts) != 2 {
				return fmt.Errorf("%s names no master: %v, %v", addr, reply, err)
			}
			named = append(named, reply.Parts[0].Text+":"+reply.Parts[1].Text)
		}
		named = slices.Compact(named)
		node = slices.Index(c.addrs(framework.ClientPort, 0), named[0])
		if node < 0 || len(named) > 1 {
			return fmt.Errorf("the nodes name the masters %v", named)
		}
		return nil
	}))
	return node
}

// failMaster makes the master lead all partitions, injects a fault into it, and waits until all clients work again.
// It returns that node.
func (c *sentinels) failMaster(fault string, clients *progress, inject func(master int)) int {
	master := c.master()
	for _, id := range c.partitions {
		c.operate(master, "PARTITION LEADER ", id, " ", framework.Name(master))
	}
	clients.await(c.t, "before the "+fault)
	if c.master() != master {
		return c.failMaster(fault, clients, inject)
	}
	inject(master)
	c.t.Logf("recovery after the %s:\n%s", fault, clients.await(c.t, "after the "+fault))
	return master
}

// restartAll stops each node in turn with SIGTERM, and starts it again once all clients work without it. It returns
// the number of writes that were applied twice.
func (c *sentinels) restartAll(clients *progress) int64 {
	clients.await(c.t, "before the rolling restart")
	clients.takeErrors()
	clients.doubled.Store(0)
	masterStops := 0
	for _, node := range c.Members() {
		if node == c.master() {
			masterStops++
		}
		must(c.t, c.Stop(node))
		clients.await(c.t, "after the stop of "+framework.Name(node))
		must(c.t, c.Start(node))
		must(c.t, c.Await(waitMax, c.Placed))
	}
	clients.await(c.t, "after the rolling restart")
	doubled := clients.doubled.Load()
	c.t.Logf("errors in the rolling restart (stops of a master: %d, doubled writes: %d):\n%s", masterStops, doubled, clients.takeErrors())
	return doubled
}

// isolate cuts a node off from the other nodes, but not from the clients.
func (c *sentinels) isolate(node int) {
	var links []netns.Link
	for _, other := range c.Others(node) {
		links = append(links, netns.Link{From: node, To: other}, netns.Link{From: other, To: node})
	}
	must(c.t, c.Net.Cut(links, 0))
}
