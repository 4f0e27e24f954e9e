package cluster

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/framework"
)

// keysOf returns one key with a prefix per partition. A new cluster divides the slots evenly.
func keysOf(prefix string, partitions int) (keys []string) {
	found := map[int]string{}
	for i := 0; len(found) < partitions; i++ {
		key := fmt.Sprint(prefix, i)
		if at := int(op.Slot([]byte(key))) * partitions / 16384; found[at] == "" {
			found[at] = key
			keys = append(keys, key)
		}
	}
	return keys
}

// TestIdle measures the cost of an idle cluster with many partitions.
func TestIdle(t *testing.T) {
	if !*idleFlag {
		t.Skip("-idle measures it")
	}
	began := time.Now()
	p := launch(t, *nodesFlag, "--partitions", fmt.Sprint(*partitionFlag))
	t.Logf("all replicas were placed after %v", time.Since(began).Round(time.Second))
	<-time.After(20 * time.Second)
	before := cpu(t, p)
	began = time.Now()
	<-time.After(30 * time.Second)
	used, took := cpu(t, p)-before, time.Since(began)
	var memory []string
	for _, i := range p.Members() {
		memory = append(memory, fmt.Sprintf("%.0f MiB", float64(residentKiB(t, p.PID(i)))/1024))
	}
	t.Logf("%d idle partitions on %d nodes: %.1f%% of a core together; %s", *partitionFlag, len(p.Members()), 100*used.Seconds()/took.Seconds(), strings.Join(memory, ", "))
}

// cpu returns the CPU time that all nodes have used.
func cpu(t *testing.T, p *framework.Cluster) (sum time.Duration) {
	t.Helper()
	const perSecond = 100 // clock ticks in /proc
	for _, i := range p.Members() {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID(i)))
		if err != nil {
			t.Fatal(err)
		}
		// starts at the third field
		fields := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:]))
		for _, at := range []int{14, 15} {
			ticks, err := strconv.Atoi(fields[at-3])
			if err != nil {
				t.Fatal(err)
			}
			sum += time.Duration(ticks) * time.Second / perSecond
		}
	}
	return sum
}

func residentKiB(t *testing.T, pid int) int {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			kib, _ := strconv.Atoi(strings.Fields(rest)[0])
			return kib
		}
	}
	return 0
}
