package main

import (
	"slices"

	"kahuna/tests/bench/workload"
)

// clients is the number of clients unless the point varies it.
const clients = 50

// point is one size of one dimension.
type point struct {
	kind        string
	size        int
	keys        int
	partitions  int // 0 for the default
	connections int
	versions    int // of each key
	workloads   []workload.Kind
}

// kinds are the dimensions.
func kinds() []string { return []string{"keys", "partitions", "connections", "history"} }

// sizes lists the sizes of each dimension.
var sizes = map[string][]int{
	"keys":        {1_000, 10_000, 100_000, 1_000_000, 10_000_000},
	"partitions":  {1, 4, 16, 64, 256},
	"connections": {1, 10, 100, 1_000, 10_000},
	"history":     {1, 10, 100, 1_000},
}

// points returns the points to measure, in order.
func points(o options) (all []point) {
	for _, kind := range kinds() {
		if !slices.Contains(o.what, kind) {
			continue
		}
		for _, size := range sizes[kind] {
			if p := newPoint(kind, size); max(p.size, p.keys*p.versions) <= o.max {
				all = append(all, p)
			}
		}
	}
	return all
}

func newPoint(kind string, size int) point {
	p := point{kind: kind, size: size, keys: workload.Keys, connections: clients, versions: 1}
	p.workloads = []workload.Kind{workload.Set, workload.Get, workload.Scan}
	switch kind {
	case "keys":
		p.keys = size
	case "partitions":
		p.partitions = size
	case "connections":
		p.connections = size
		p.workloads = []workload.Kind{workload.Set, workload.Get}
	case "history":
		p.versions = size
		p.workloads = []workload.Kind{workload.Set, workload.Get, workload.Snapshot, workload.Scan}
	}
	return p
}
