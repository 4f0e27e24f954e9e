package system

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/tidwall/redcon"
)

// fakeCluster serves the commands that read a layout.
type fakeCluster struct {
	layout Layout
}

// startFakeCluster returns an instance whose nodes report the layout.
func startFakeCluster(t *testing.T, nodes int, l Layout) *Instance {
	t.Helper()
	f, inst := &fakeCluster{layout: l}, &Instance{}
	for n := range nodes {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		var serving sync.WaitGroup
		serving.Go(func() {
			_ = redcon.Serve(listener, func(c redcon.Conn, cmd redcon.Command) { f.handle(n, c, cmd.Args) }, nil, nil)
		})
		t.Cleanup(func() { _ = listener.Close(); serving.Wait() })
		inst.Addrs = append(inst.Addrs, listener.Addr().String())
	}
	return inst
}

func (f *fakeCluster) handle(node int, c redcon.Conn, args [][]byte) {
	groups := append([]Partition{{Leader: f.layout.MetaLeader}}, f.layout.Partitions...)
	switch string(args[1]) {
	case "cluster":
		var led []string
		for _, p := range groups {
			if p.Leader == node {
				led = append(led, nodeName(p.ID)[1:])
			}
		}
		c.WriteBulkString("# Cluster\r\nleads:" + strings.Join(led, ",") + "\r\nplacement:complete\r\n")
	case "LIST":
		c.WriteArray(len(groups))
		for _, p := range groups {
			c.WriteArray(4)
			c.WriteBulkString("id")
			c.WriteInt(p.ID)
			c.WriteBulkString("replicas")
			c.WriteArray(len(p.Replicas))
			for _, n := range p.Replicas {
				c.WriteBulkString(nodeName(n))
			}
		}
	}
}

// chain is a layout that no single transfer improves: node 0 leads two partitions, node 4 leads
// none, and node 4 has a replica of neither.
func chain() Layout {
	return Layout{MetaLeader: 1, Partitions: []Partition{
		{1, 0, []int{0, 1, 2}}, {2, 0, []int{0, 1, 3}}, {3, 1, []int{1, 2, 4}}, {4, 2, []int{2, 3, 4}}, {5, 3, []int{0, 3, 4}}}}
}

func TestLayoutIsReadFromTheNodes(t *testing.T) {
	got, err := startFakeCluster(t, 5, chain()).Layout()
	if err != nil || !got.Equal(chain()) || got.String() != "partition leaders n0 n0 n1 n2 n3, meta leader n1" {
		t.Errorf("%+v, %v", got, err)
	}
	if _, pending := parseClusterInfo("leads:\r\nplacement:partition 2 has 1 of 3 replicas\r\n"); pending != "partition 2 has 1 of 3 replicas" {
		t.Errorf("pending work: %q", pending)
	}
}

func TestEqualNoticesEveryChange(t *testing.T) {
	for name, change := range map[string]func(*Layout){
		"leader":      func(l *Layout) { l.Partitions[0].Leader = 1 },
		"meta leader": func(l *Layout) { l.MetaLeader = 0 },
		"replica":     func(l *Layout) { l.Partitions[0].Replicas[2] = 4 },
		"merge":       func(l *Layout) { l.Partitions = l.Partitions[1:] },
	} {
		l := chain()
		if change(&l); l.Equal(chain()) {
			t.Errorf("a changed %s is not noticed", name)
		}
	}
}

func TestLeaderMustLeadAllPartitions(t *testing.T) {
	if n, err := (Layout{Partitions: []Partition{{Leader: 2}, {Leader: 2}}}).Leader(); n != 2 || err != nil {
		t.Errorf("node %d, %v", n, err)
	}
	for _, l := range []Layout{{}, chain(), {Partitions: []Partition{{Leader: noLeader}}}} {
		if n, err := l.Leader(); err == nil {
			t.Errorf("%s: got node %d", l, n)
		}
	}
}

func TestCheckPlaced(t *testing.T) {
	if err := chain().checkPlaced(5); err != nil {
		t.Error(err)
	}
	for want, spoil := range map[string]func(*Layout){
		"moving":         func(l *Layout) { l.Pending = "moving" },
		"meta group":     func(l *Layout) { l.MetaLeader = noLeader },
		"has 2 replicas": func(l *Layout) { l.Partitions[1].Replicas = []int{0, 1} },
		"3 has no":       func(l *Layout) { l.Partitions[2].Leader = noLeader },
	} {
		l := chain()
		spoil(&l)
		if err := l.checkPlaced(5); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestBalanceWaitsForEvenLeaders(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // Each call looks once.
	if _, err := startFakeCluster(t, 5, chain()).Balance(ctx, 0); err == nil || !strings.Contains(err.Error(), "uneven") {
		t.Errorf("an uneven layout gives the error %v", err)
	}
	even := chain()
	even.Partitions[1].Leader, even.Partitions[2].Leader = 1, 4
	if l, err := startFakeCluster(t, 5, even).Balance(ctx, 0); err != nil || l.Leaders() != 5 {
		t.Errorf("got %s, %v", l, err)
	}
}

func TestLeadersTogether(t *testing.T) {
	for name, test := range map[string]struct {
		clusterSize, meta int
		leaders           []int
		want              bool
	}{
		"one leader":               {3, 1, []int{1, 1, 1}, true},
		"another meta leader":      {3, 0, []int{1, 1, 1}, false},
		"two leaders":              {3, 1, []int{1, 1, 2}, false},
		"more nodes than replicas": {5, 1, []int{1, 1, 1}, false},
		"two clusters":             {3, 4, []int{0, 0, 4, 4}, true},
	} {
		l := Layout{MetaLeader: test.meta}
		for _, leader := range test.leaders {
			l.Partitions = append(l.Partitions, Partition{Leader: leader})
		}
		if got := l.together(test.clusterSize); got != test.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
