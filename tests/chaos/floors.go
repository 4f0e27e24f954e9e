package main

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"strings"

	"kahuna/tests/framework/nemesis"
)

// outcomes are what some faults must come to, as the nodes log it: the commands that ask for them may all be refused, or undone.
var outcomes = map[string][]string{
	nemesis.SplitAndMerge: {"the partition was split", "two partitions were merged"},
	nemesis.Move:          {"a snapshot was installed", "the replica was removed from this node"}, // the last step of a move
}

// logged counts the outcomes in the logs of all nodes.
func (c *campaign) logged() (map[string]int, error) {
	counts := map[string]int{}
	for i := range c.fleet.Size() {
		log, err := os.ReadFile(c.fleet.LogFile(i))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a spare one may never have run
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

// floors are what a run must have seen: it proves nothing else.
func (c *campaign) floors() map[string]int {
	floors := map[string]int{"changes of leader": 1, "answered around faults": 1}
	given := 0
	for what, n := range c.counts {
		if strings.HasPrefix(what, "fault: ") {
			given += n
		}
	}
	if given < 3*len(c.faults) { // too short for all of them
		return floors
	}
	if c.o.only == "" {
		floors["dropped packets"] = 1
	}
	for _, f := range c.faults {
		floors["fault: "+f.Name] = 1
		for _, m := range outcomes[f.Name] {
			floors["logged: "+m] = 1
		}
	}
	return floors
}
