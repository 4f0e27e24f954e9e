package console

import (
	"fmt"
	"slices"
	"strings"

	"kahuna/internal/cluster/status/health"
)

// mapTargetsMax is the number of partitions up to which each has a tooltip.
const mapTargetsMax = 128

// partitionMap shows the partitions over the key space: a strip with their load, and one lane for
// each node. The horizontal unit is the slot. Each kind of cell is one SVG path, so the cost of
// rendering hardly depends on the number of partitions.
type partitionMap struct {
	Load    map[health.Verdict]string
	LoadMax uint64
	Lanes   []mapLane
	Targets []mapTarget
}

type mapLane struct {
	health.Node
	Leads, Follows string
}

// mapTarget is the area in which a partition's tooltip appears.
type mapTarget struct {
	X, Width int
	Text     string
}

func newPartitionMap(r *health.Report) partitionMap {
	m := partitionMap{Load: map[health.Verdict]string{}}
	if len(r.Partitions) == 0 {
		return m
	}
	partitions := r.Partitions[1:] // without the meta group
	for _, p := range partitions {
		m.LoadMax = max(m.LoadMax, p.OpsPerSec)
		if len(partitions) <= mapTargetsMax {
			m.Targets = append(m.Targets, mapTarget{p.FirstSlot, p.LastSlot - p.FirstSlot + 1, describePartition(&p)})
		}
	}
	for _, v := range []health.Verdict{health.Healthy, health.Degraded, health.Unavailable} {
		m.Load[v] = cells(partitions, func(p *health.Partition) int {
			return heightIf(p.Verdict == v, 8+int(92*p.OpsPerSec/max(m.LoadMax, 1)))
		})
	}
	for _, n := range r.Nodes {
		m.Lanes = append(m.Lanes, mapLane{
			Node:  n,
			Leads: cells(partitions, func(p *health.Partition) int { return heightIf(p.DisplayLeader() == n.DisplayName(), 100) }),
			Follows: cells(partitions, func(p *health.Partition) int {
				return heightIf(p.DisplayLeader() != n.DisplayName() && slices.Contains(p.DisplayReplicas(), n.DisplayName()), 100)
			}),
		})
	}
	return m
}

func heightIf(shown bool, height int) int {
	if shown {
		return height
	}
	return 0
}

// cells returns a path with a bar for each partition. A height is in percent, and 0 omits the bar.
func cells(partitions []health.Partition, height func(*health.Partition) int) string {
	var path strings.Builder
	for i := range partitions {
		p := &partitions[i]
		if h := height(p); h > 0 {
			slots := p.LastSlot - p.FirstSlot + 1
			gap := min(slots/8, 48)
			fmt.Fprintf(&path, "M%d 100v-%dh%dV100z", p.FirstSlot+gap/2, h, max(slots-gap, 12))
		}
	}
	return path.String()
}

func describePartition(p *health.Partition) string {
	state := p.Problem
	if p.Verdict == health.Healthy {
		state = "is led by " + p.DisplayLeader()
	}
	return fmt.Sprintf("Partition %d %s\nSlots %d to %d, %s operations per second", p.ID, state, p.FirstSlot, p.LastSlot, formatNumber(p.OpsPerSec))
}
