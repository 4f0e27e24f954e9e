package plot

import (
	"bytes"
	"image/png"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

func cell(system, id string, v float64) *report.Cell {
	c := report.NewCell(system, workload.Workload{ID: id})
	c.Add(report.Round{Series: []uint64{9000, 3000, 12000},
		Metrics: report.Metrics{report.OpsPerSecond: 1000 * v, report.P50Ms: v, report.BusiestCPU: v, report.Operations: 10}})
	return c
}

func TestWrite(t *testing.T) {
	failed := cell(system.Etcd, "set", 66.6)
	failed.Failure = "lost the connection"
	run := &report.Run{Reports: []*report.Report{
		{Part: report.Compare, Setup: report.Setup{Nodes: 3},
			Cells: []*report.Cell{cell(system.Kahuna, "set", 12.3), cell(system.KahunaLeader, "set", 23.4), failed}},
		{Part: report.Scale, Setup: report.Setup{Nodes: 9, Partitions: 9}, Cells: []*report.Cell{cell(system.Kahuna, "get", 151), cell(system.Baseline, "get", 66.6)}},
		{Part: report.Delay, Setup: report.Setup{RoundTrip: time.Millisecond}, Cells: []*report.Cell{cell(system.Kahuna, "lock", 4.5)}},
		{Part: report.Sustained, Sustained: cell(system.Kahuna, "set-p16", 8)},
	}}
	dir := filepath.Join(t.TempDir(), "plots")
	if err := Write(dir, run); err != nil {
		t.Fatal(err)
	}
	for name, texts := range map[string][]string{"throughput": {"3 nodes", "12.3", "23.4", "set (leader)"},
		"scale": {"9 nodes, 9 partitions, plain", "151", "Kahuna"}, "delay": {"3 nodes, 1 ms round trip", "4.5"}, "sustained": {"half the mean: 4.0"}} {
		b, err := os.ReadFile(filepath.Join(dir, name+".png"))
		if err == nil {
			_, err = png.DecodeConfig(bytes.NewReader(b))
		}
		if err != nil {
			t.Errorf("%s.png: %v", name, err)
		}
		if b, err = os.ReadFile(filepath.Join(dir, name+".svg")); err != nil {
			t.Fatal(err)
		}
		for _, text := range texts {
			if !bytes.Contains(b, []byte(">"+text+"<")) {
				t.Errorf("%s.svg lacks the text %q", name, text)
			}
		}
		if bytes.Contains(b, []byte(">66.6<")) {
			t.Errorf("%s.svg shows a failed cell or the baseline", name)
		}
	}
}
