package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/tests/bench/system"
)

// describeStages returns a line for each stage that the flags select.
func describeStages(t *testing.T, flags string) (lines []string) {
	t.Helper()
	o, err := parseOptions(strings.Fields(flags), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range o.stages() {
		line := fmt.Sprintf("%dx%v", s.rounds, s.measure)
		for _, g := range s.groups {
			line += fmt.Sprintf("; %s: %v", g.setup, g.systems)
			for _, w := range g.workloads {
				line += fmt.Sprintf(" %s/%d", w.ID, w.Clients)
			}
		}
		lines = append(lines, line)
	}
	return lines
}

func TestStages(t *testing.T) {
	for flags, want := range map[string][]string{
		"--baseline old --parts compare --workloads ^get$": {
			"3x1s; 1 node, 1 partition, 10,000 keys: [kahuna baseline redis] get/50",
			"3x1s; 3 nodes, 1 partition, 10,000 keys: [kahuna-leader baseline-leader etcd-leader] get/50"},
		"--parts scale --workloads set --seconds 1 --rounds 2": {
			"2x1s; 3 clusters of 3 nodes, 1 partition, 10,000 keys: [kahuna-routed kahuna] set/450",
			"2x1s; 3 clusters of 3 nodes, 3 partitions, 10,000 keys: [kahuna-routed kahuna] set/450",
			"2x1s; 9 nodes, 9 partitions, 10,000 keys: [kahuna-routed kahuna] set/450",
			"2x1s; 9 nodes, 1 partition at the start, 10,000 keys: [kahuna-routed kahuna] set/450"},
		"--parts recipes --workloads ^mutex$|watch-1": {
			"3x1s; 3 nodes, 1 partition, 10,000 keys: [kahuna zookeeper etcd] mutex/50 watch-1/1" +
				"; 3 nodes, 6 partitions, 10,000 keys: [kahuna] mutex/50 watch-1/1"},
		"--parts calls --round-trips 5ms --workloads txn$|election": {
			"3x2s; 3 nodes, 1 partition, 10,000 keys: [kahuna zookeeper etcd] call-txn/50 call-fenced-txn/50 call-election/6",
			"3x2s; 3 nodes, 1 partition, 10,000 keys, 5 ms round trip: [kahuna zookeeper etcd] call-txn/50 call-fenced-txn/50 call-election/6"},
		"--parts partitions --workloads hot": {
			"2x1s; 3 nodes, 1 partition, 10,000 keys: [kahuna] hot-multi/50 hot-script/50" +
				"; 3 nodes, 6 partitions, 10,000 keys: [kahuna] hot-multi/50 hot-script/50"},
		"--parts delay --systems kahuna --round-trips 5ms --workloads limiter|txn": {
			"1x1.5s; 3 nodes, 1 partition, 10,000 keys, 5 ms round trip: [kahuna-leader] limiter/50" +
				"; 3 nodes, 2 partitions, 10,000 keys, 5 ms round trip: [kahuna] txn-2slots/50"},
		"--baseline old --parts stores --many-keys 20000": {
			"3x2s; 1 node, 1 partition, 10,000 keys of 4,000 bytes: [kahuna baseline etcd] set/50 scan/50",
			"3x2s; 1 node, 1 partition, 20,000 keys of 128 bytes: [kahuna baseline etcd] scan/50",
			"3x2s; 3 nodes, 1 partition, 20,000 keys of 128 bytes: [kahuna baseline etcd] scan/50" +
				"; 3 nodes, 6 partitions, 20,000 keys of 128 bytes: [kahuna baseline etcd] scan/50"},
		"--baseline old --parts cloud --systems kahuna,zookeeper --workloads disk-1|zones --seconds 5": {
			"1x5s; 1 node, 1 partition, 10,000 keys of 20,000 bytes: [kahuna] disk-1/50",
			"1x5s; 1 node, 1 partition, 10,000 keys of 20,000 bytes: [baseline] disk-1/50",
			"1x5s; 1 node, 1 partition, 10,000 keys of 20,000 bytes: [zookeeper] disk-1/50",
			"3x5s; 3 nodes, 1 partition, 1,000 keys of 128 bytes, 0.7 ms round trip, 2 ms per sync: [kahuna baseline zookeeper] zones/50"},
		"--parts cloud --systems kahuna --workloads log- --seconds 5": {
			"1x5s; 1 node, 1 partition, 10,000 keys of 20,000 bytes, a volume for the log: [kahuna] log-1/50",
			"1x5s; 3 nodes, 1 partition, 10,000 keys of 8,000 bytes, a volume for the log: [kahuna] log-3/50"},
		"--parts fleet --systems kahuna,etcd --instances 40 --partitions 6 --spread --faults kill": {
			"3x15s; 3 nodes, 6 partitions, 40 instances, spread: [kahuna] idle/40",
			"3x15s; 3 nodes, 6 partitions, 40 instances, spread: [etcd] idle/40",
			"3x15s; 3 nodes, 6 partitions, 40 instances, spread: [kahuna] kill/40"},
		"--baseline old --parts pessimistic": {
			"3x1s; 1 node, 1 partition, 10,000 keys: [kahuna baseline] begin-alone/1 begin-writer/2 begin-hot/16 begin-ascending/16 begin-random/16"},
		"--baseline old --parts sustained --rounds 2 --seconds 1 --sustain 20s --large-keys 5": {
			"0x20s; 3 nodes, 1 partition, 5 keys: [kahuna-leader] set-p16/50",
			"0x20s; 3 nodes, 1 partition, 5 keys: [baseline-leader] set-p16/50"},
		"--baseline old --baseline-parts sustained --parts compare,sustained --nodes 1 --workloads ^set-p16$": {
			"0x40s; 3 nodes, 1 partition, 1,000,000 keys: [kahuna-leader] set-p16/50",
			"0x40s; 3 nodes, 1 partition, 1,000,000 keys: [baseline-leader] set-p16/50",
			"3x1s; 1 node, 1 partition, 10,000 keys: [kahuna redis etcd] set-p16/50"},
	} {
		if got := describeStages(t, flags); !slices.Equal(got, want) {
			t.Errorf("%s:\ngot  %q\nwant %q", flags, got, want)
		}
	}
	if got := describeStages(t, "--baseline old"); len(got) != 21 {
		t.Errorf("the default parts have %d stages, want 21: %q", len(got), got)
	}
}

func TestGrowLoad(t *testing.T) {
	for flags, want := range map[string]string{
		"--parts scale":                   " set/450",
		"--parts scale --workloads lock-": " lock-leased/225 lock-fenced/225",
	} {
		o, err := parseOptions(strings.Fields(flags), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		for _, w := range o.growLoad(o.stages()[0].groups[0].workloads) {
			got += fmt.Sprintf(" %s/%d", w.ID, w.Clients)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", flags, got, want)
		}
	}
}

// The second pass begins when the collection of the first one does, however long the other parts took.
func TestPlanCollection(t *testing.T) {
	first := time.Unix(0, 0)
	for _, elapsed := range []time.Duration{time.Minute, 9 * time.Minute, 10 * time.Minute, time.Hour} {
		now := first.Add(elapsed)
		start, retention := planCollection(first, now)
		if retention < retentionMin || start.Sub(now) < retentionDelay || start.Sub(first) != retention+collectionLag {
			t.Errorf("after %v: the pass starts at %v with a retention of %v", elapsed, start.Sub(first), retention)
		}
	}
}

func TestLayoutChange(t *testing.T) {
	one := system.Layout{Partitions: []system.Partition{{ID: 1}}}
	moved := system.Layout{Partitions: []system.Partition{{ID: 1, Leader: 2}}}
	if got := layoutChange(one, one, nil); got != "" {
		t.Errorf("the same layout: %q", got)
	}
	if got := layoutChange(one, moved, nil); !strings.Contains(got, "to (partition leaders n2") {
		t.Errorf("a moved leader: %q", got)
	}
	if got := layoutChange(one, one, errors.New("refused")); !strings.Contains(got, "refused") {
		t.Errorf("an unknown layout: %q", got)
	}
}
