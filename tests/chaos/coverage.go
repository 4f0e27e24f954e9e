package main

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"strings"

	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
)

// outcomes are log messages that prove that a fault took effect. Its operator commands could all
// have been rejected or undone.
var outcomes = map[string][]string{
	nemesis.SplitAndMerge: {"the partition was split", "two partitions were merged"},
	nemesis.Move:          {"a snapshot was installed", "the replica was removed from this node"}, // the last step of a move
}

// logged counts the outcomes in the logs of all nodes.
func (r *runner) logged() (map[string]int, error) {
	counts := workload.Counts{}
	for i := range r.cluster.Size() {
		log, err := os.ReadFile(r.cluster.LogFile(i))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a spare node may never have run
			return nil, err
		}
		for _, messages := range outcomes {
			for _, m := range messages {
				counts["logged: "+m] += bytes.Count(log, []byte(m))
			}
		}
	}
	return counts, nil
}

// minimums returns what the run must have exercised.
func (r *runner) minimums() workload.Counts {
	minimums := workload.Counts{"leader changes": 1, "acked around faults": 1}
	for _, p := range nemesis.Phases {
		if r.counts[nemesis.TrapsSet(p)] > 0 && r.o.partitions > 1 {
			minimums[nemesis.SharedKills(p)] = 1
		}
	}
	if r.counts["fault: "+nemesis.LateDelivery.Name] > 0 {
		minimums[nemesis.LateBytes] = 1
	}
	injected := 0
	for what, n := range r.counts {
		if strings.HasPrefix(what, "fault: ") {
			injected += n
		}
	}
	if !r.o.quick && injected < 3*len(r.faults) { // the run was too short to reach every fault
		return minimums
	}
	if r.o.only == "" {
		minimums["dropped packets"] = 1
		minimums["TTL lock handovers judged"] = 1
	}
	for _, f := range r.faults {
		minimums["fault: "+f.Name] = 1
		for _, m := range outcomes[f.Name] {
			minimums["logged: "+m] = 1
		}
	}
	return minimums
}
