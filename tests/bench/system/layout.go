package system

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kahuna/tests/bench/resp"
)

// noLeader stands for the leader of a group that no node, or more than one, claims to lead.
const noLeader = -1

// Layout is the arrangement of a Kahuna cluster. Nodes are indexes into Instance.Addrs.
type Layout struct {
	Partitions []Partition `json:"partitions"`  // in key order, without the meta group
	MetaLeader int         `json:"meta_leader"` // runs the timestamp oracle
	// Pending is the placement work that a node reports. It is empty if there is none.
	Pending string `json:"pending,omitempty"`
}

// Partition is one partition of a Layout.
type Partition struct {
	ID       int   `json:"id"`
	Leader   int   `json:"leader"`
	Replicas []int `json:"replicas"`
}

// Equal reports whether both layouts have the same partitions, replicas and leaders.
func (l Layout) Equal(other Layout) bool {
	return l.MetaLeader == other.MetaLeader && slices.EqualFunc(l.Partitions, other.Partitions, func(a, b Partition) bool {
		return a.ID == b.ID && a.Leader == b.Leader && slices.Equal(a.Replicas, b.Replicas)
	})
}

// String names the leaders, for example "partition leaders n0 n2, meta leader n0".
func (l Layout) String() string {
	var b strings.Builder
	b.WriteString("partition leaders")
	for _, p := range l.Partitions {
		b.WriteString(" " + nodeName(p.Leader))
	}
	return b.String() + ", meta leader " + nodeName(l.MetaLeader)
}

// Leader returns the node that leads all partitions.
func (l Layout) Leader() (int, error) {
	if len(l.Partitions) == 0 {
		return 0, errors.New("the cluster lists no partition")
	}
	leader := l.Partitions[0].Leader
	if leader == noLeader || slices.ContainsFunc(l.Partitions, func(p Partition) bool { return p.Leader != leader }) {
		return 0, fmt.Errorf("no single node leads all partitions (%s)", l)
	}
	return leader, nil
}

func nodeName(n int) string {
	if n == noLeader {
		return "none"
	}
	return fmt.Sprint("n", n)
}

// HasLayout reports whether the instance is a Kahuna cluster.
func (i *Instance) HasLayout() bool { return i.System.kahuna }

// clusterSize returns the number of nodes in each of the instance's clusters.
func (i *Instance) clusterSize() int { return len(i.Addrs) / max(1, i.System.Clusters) }

// Layout reads the layout of a Kahuna cluster. That of several clusters has all their partitions, and the meta
// leader of the last.
func (i *Instance) Layout() (all Layout, err error) {
	for first := 0; first < len(i.Addrs); first += i.clusterSize() {
		l, err := i.layoutOf(first)
		if err != nil {
			return all, err
		}
		all = Layout{Partitions: append(all.Partitions, l.Partitions...), MetaLeader: l.MetaLeader, Pending: cmp.Or(all.Pending, l.Pending)}
	}
	return all, nil
}

// layoutOf reads the layout of the cluster that begins with a node. Each node reports its own leaderships, so they
// are never a cached view of another node.
func (i *Instance) layoutOf(first int) (l Layout, err error) {
	list, err := i.System.Credentials.call(i.Addrs[first], "PARTITION", "LIST")
	if err != nil {
		return l, err
	}
	leaders := map[int]int{}
	for n := first; n < first+i.clusterSize(); n++ {
		info, err := i.System.Credentials.call(i.Addrs[n], "INFO", "cluster")
		if err != nil {
			return l, err
		}
		led, pending := parseClusterInfo(info.Text)
		for _, id := range led {
			if _, claimed := leaders[id]; claimed {
				leaders[id] = noLeader
			} else {
				leaders[id] = n
			}
		}
		if pending != "" {
			l.Pending = pending
		}
	}
	for _, entry := range list.Items {
		p, err := parsePartition(entry, leaders)
		if err != nil {
			return l, err
		}
		if p.ID == 0 {
			l.MetaLeader = p.Leader
		} else {
			l.Partitions = append(l.Partitions, p)
		}
	}
	return l, nil
}

// parseClusterInfo returns the groups that a node leads and the placement work that it knows of.
func parseClusterInfo(info string) (led []int, pending string) {
	for line := range strings.Lines(info) {
		switch name, text, _ := strings.Cut(strings.TrimSpace(line), ":"); {
		case name == "leads":
			for field := range strings.SplitSeq(text, ",") {
				if id, err := strconv.Atoi(field); err == nil {
					led = append(led, id)
				}
			}
		case name == "placement" && text != "complete":
			pending = text
		}
	}
	return led, pending
}

// parsePartition converts an entry of PARTITION LIST.
func parsePartition(entry resp.Value, leaders map[int]int) (p Partition, err error) {
	p.ID, err = strconv.Atoi(entry.Field("id").Text)
	if err != nil {
		return p, fmt.Errorf("PARTITION LIST returned an invalid id: %w", err)
	}
	p.Leader = noLeader
	if leader, ok := leaders[p.ID]; ok {
		p.Leader = leader
	}
	for _, name := range entry.Field("replicas").Items {
		n, err := strconv.Atoi(strings.TrimPrefix(name.Text, "n"))
		if err != nil {
			return p, fmt.Errorf("PARTITION LIST returned the unknown node %q", name.Text)
		}
		p.Replicas = append(p.Replicas, n)
	}
	return p, nil
}

// SlotRange is a run of slots, and the address of the cluster port of the node that leads them.
type SlotRange struct {
	First, Last int
	Addr        string
}

// Slots returns the slot map of the Kahuna node at addr.
func Slots(addr string) (ranges []SlotRange, err error) {
	reply, err := Credentials{}.call(addr, "CLUSTER", "SLOTS")
	for _, entry := range reply.Items {
		if len(entry.Items) < 3 || len(entry.Items[2].Items) < 2 {
			return nil, errors.New("CLUSTER SLOTS returned an entry without a node")
		}
		first, firstErr := strconv.Atoi(entry.Items[0].Text)
		last, lastErr := strconv.Atoi(entry.Items[1].Text)
		node := entry.Items[2].Items
		ranges = append(ranges, SlotRange{first, last, node[0].Text + ":" + node[1].Text})
		err = errors.Join(err, firstErr, lastErr)
	}
	return ranges, err
}
