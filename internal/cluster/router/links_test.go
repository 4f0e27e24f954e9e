package router_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// linkOutageMax is how long a broken link may keep a node from serving.
const linkOutageMax = 8 * time.Second

// linkLoad has a client for each node and partition, which increments its own counter and takes timestamps.
type linkLoad struct {
	c    *clustertest.Cluster
	t    *testing.T
	stop func()

	mu      sync.Mutex
	clients []*linkClient
	highest op.Timestamp
}

// linkClient is guarded by linkLoad.mu.
type linkClient struct {
	node             int
	key              string
	acked, uncertain int64
	servedAt         time.Time
}

// withLinkLoad runs a test under a linkLoad, on a cluster with three partitions and the default timing.
// It then heals the network and checks that each counter has every acknowledged increment, and no others
// except uncertain ones.
func withLinkLoad(t *testing.T, nodes int, test func(l *linkLoad)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, nodes, 3, 1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.Timing, cfg.Limits.DeadAfter = raftgroup.Timing{}, 10*time.Second }
		c.OpenAll()
		defer c.Close()
		l := &linkLoad{c: c, t: t}
		l.start()
		defer l.stop()
		time.Sleep(time.Second)
		test(l)
		c.Net.Heal()
		l.expectService()
		l.stop()
		for _, client := range l.clients {
			got := c.Do(client.node, &op.Incr{Key: []byte(client.key)})[0].Int
			if got < client.acked || got > client.acked+client.uncertain {
				t.Errorf("the counter is %d after %+v", got, *client)
			}
		}
	})
}

func (l *linkLoad) start() {
	keys := map[uint32]string{}
	for k := 0; len(keys) < 3; k++ {
		key := fmt.Sprintf("{%d}", k)
		keys[l.c.Nodes[0].Router().Partition(clustertest.Get(key).Target())] = key
	}
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(l.t.Context())
	l.stop = func() {
		cancel()
		running.Wait()
	}
	for i, n := range l.c.Nodes {
		for _, key := range keys {
			client := &linkClient{node: i, key: fmt.Sprint(key, i)}
			l.clients = append(l.clients, client)
			running.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(400 * time.Millisecond) {
					l.step(n.Router(), client)
				}
			})
		}
	}
}

func (l *linkLoad) step(r *router.Router, client *linkClient) {
	l.mu.Lock()
	floor := l.highest
	l.mu.Unlock()
	out := r.Do(l.t.Context(), []op.Op{&op.Incr{Key: []byte(client.key), Delta: 1}})[0]
	var now op.Timestamp
	err := out.Err
	if err == nil {
		now, err = r.Now(l.t.Context(), 1)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case out.Err == nil:
		client.acked++
	case errors.Is(out.Err, router.ErrUncertain):
		client.uncertain++
	}
	if err != nil {
		return
	}
	if now <= floor {
		l.t.Errorf("node %d got timestamp %d after %d", client.node, now, floor)
	}
	l.highest, client.servedAt = max(l.highest, now), time.Now()
}

// expectService checks that all clients, except those of some nodes, are served again after linkOutageMax.
func (l *linkLoad) expectService(except ...int) {
	l.t.Helper()
	time.Sleep(linkOutageMax)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, client := range l.clients {
		if ago := time.Since(client.servedAt); ago > time.Second && !slices.Contains(except, client.node) {
			l.t.Errorf("node %d last served the key %s %v ago", client.node, client.key, ago)
		}
	}
}

// cut breaks the links for which broken is true. It numbers the nodes from the meta leader.
func (l *linkLoad) cut(broken func(from, to int) bool) {
	first, n := l.c.AwaitLeader(fsm.Meta), len(l.c.Nodes)
	for from := range n {
		for to := range n {
			if from != to && broken(from, to) {
				l.c.Net.Cut(clustertest.Address((first+from)%n), clustertest.Address((first+to)%n))
			}
		}
	}
}

// replicas returns the nodes of all groups.
func (l *linkLoad) replicas() [][]string {
	state := l.c.Nodes[0].Router().State()
	all := [][]string{state.MetaVoters}
	for _, r := range state.Ranges {
		all = append(all, r.Replicas)
	}
	return all
}

func TestEveryNodeServesDespiteBrokenLinks(t *testing.T) {
	for name, c := range map[string]struct {
		nodes  int
		broken func(from, to int) bool
	}{
		"from the meta leader": {3, func(from, to int) bool { return from == 0 && to == 1 }},
		"to the meta leader":   {3, func(from, to int) bool { return from == 2 && to == 0 }},
		"both ways":            {3, func(from, to int) bool { return from+to == 1 }},
		"between the others":   {3, func(from, to int) bool { return from+to == 3 }},
		"bridge":               {5, func(from, to int) bool { return (from-2)*(to-2) < 0 }},
		"ring":                 {5, func(from, to int) bool { return (from+1)%5 != to && (to+1)%5 != from }},
		"star":                 {5, func(from, to int) bool { return from != 4 && to != 4 }},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "both ways" {
				longtest.SkipIfQuick(t)
			}
			withLinkLoad(t, c.nodes, func(l *linkLoad) {
				before := l.replicas()
				l.cut(c.broken)
				l.expectService()
				l.expectService() // The planner would now have replaced a node that it cannot reach.
				if after := l.replicas(); !reflect.DeepEqual(after, before) {
					l.t.Errorf("the replicas have moved from %v to %v", before, after)
				}
			})
		})
	}
}

func TestWritesApplyOnceWhenTheRelayFails(t *testing.T) {
	withLinkLoad(t, 5, func(l *linkLoad) {
		meta := l.c.AwaitLeader(fsm.Meta)
		l.cut(func(from, to int) bool { return from == 0 && to == 1 })
		l.expectService()
		broken := l.c.Nodes[(meta+1)%5].Endpoint().BrokenLinks()
		if len(broken) != 1 {
			l.t.Fatalf("the broken links are %+v", broken)
		}
		relay := slices.IndexFunc(l.c.Nodes, func(n *node.Node) bool { return n.Identity().Node() == broken[0].Relay })
		// The relay still passes requests on, but their responses are lost.
		for i := range l.c.Nodes {
			l.c.Net.Cut(clustertest.Address(relay), clustertest.Address(i))
		}
		l.expectService(relay)
	})
}

func TestWritesApplyOnceWhileALinkFlaps(t *testing.T) {
	withLinkLoad(t, 3, func(l *linkLoad) {
		for _, down := range []time.Duration{300, 1200, 2500, 4000, 700} {
			l.cut(func(from, to int) bool { return from == 0 && to == 1 })
			time.Sleep(down * time.Millisecond)
			l.c.Net.Heal()
			time.Sleep(1500 * time.Millisecond)
		}
	})
}
