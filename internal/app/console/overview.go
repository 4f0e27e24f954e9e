package console

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/status/health"
)

// overviewRows limits the lists of the overview.
const overviewRows = 6

// status returns the report of CLUSTER STATUS, which needs no majority.
func (r *request) status(options ...string) (*health.Report, error) {
	reply, err := r.do(append([]string{"CLUSTER", "STATUS"}, options...)...)
	if err != nil {
		return nil, err
	}
	report := new(health.Report)
	if err := json.Unmarshal([]byte(reply.Text), report); err != nil {
		return nil, err
	}
	// The command's time is mostly spent waiting for other nodes, and its cost follows the number
	// of partitions.
	r.busy = 0
	r.OtherNodes = slices.DeleteFunc(slices.Clone(report.Nodes), func(n health.Node) bool { return !n.Up || n.DisplayName() == report.SeenBy })
	r.refresh = refreshMin + time.Duration(len(report.Partitions))*3*time.Millisecond
	return report, nil
}

type overview struct {
	*health.Report
	NodesUp        int
	NodeCount      int // without replaced members
	PartitionCount int // without the meta group
	Charts         []chart
	Map            partitionMap
	Top            partitionTable
	Recent         []health.Event
}

func overviewPage(r *request) (any, error) {
	if !r.May("CLUSTER", "STATUS") {
		return nil, redirect(firstDataPage(r))
	}
	r.Title = "Overview"
	report, err := r.status("TRAFFIC")
	if err != nil {
		return nil, err
	}
	o := &overview{
		Report: report, NodesUp: report.NodeCount() - len(report.NodesDown()), NodeCount: report.NodeCount(),
		PartitionCount: max(0, len(report.Partitions)-1),
		Charts:         trafficCharts(report.Traffic, report.Verdict), Map: newPartitionMap(report),
		Top: newPartitionTable(firstN(byImportance(report.Partitions), overviewRows)), Recent: firstN(report.Events, overviewRows),
	}
	return o, nil
}

// firstDataPage returns the page on which a user who may not see the overview starts.
func firstDataPage(r *request) string {
	if r.May("LOCKSCAN", "0") {
		return "/ui/locks"
	}
	return "/ui/keys"
}

// partitionTable is the data of the template "partition-rows".
type partitionTable struct {
	Rows []health.Partition
	// Sized is false if no row has a size. The estimate omits data that is still in memory.
	Sized bool
}

// newPartitionTable keeps each problem only in the first row that has it.
func newPartitionTable(partitions []health.Partition) partitionTable {
	t, unshown := partitionTable{Rows: slices.Clone(partitions)}, map[string]int{}
	for _, p := range partitions {
		unshown[p.Problem]++
	}
	for i, p := range partitions {
		switch rows := unshown[p.Problem]; {
		case rows == 0:
			t.Rows[i].Problem = ""
		case rows > 1 && p.Problem != "":
			t.Rows[i].Problem += ". The same applies to " + text.Count(rows-1, "partition") + " below"
		}
		delete(unshown, p.Problem)
		t.Sized = t.Sized || p.Bytes > 0
	}
	return t
}

// byImportance returns the partitions with the worst verdict first, and then the busiest.
func byImportance(partitions []health.Partition) []health.Partition {
	return slices.SortedStableFunc(slices.Values(partitions), func(a, b health.Partition) int {
		return cmp.Or(b.Verdict.Severity()-a.Verdict.Severity(), cmp.Compare(b.OpsPerSec, a.OpsPerSec))
	})
}

func firstN[T any](all []T, n int) []T { return all[:min(len(all), n)] }

type partitionList struct {
	*health.Report
	Table partitionTable
	Next  int // the offset of the next page, or 0
}

func partitionsPage(r *request) (any, error) {
	r.Title = "Partitions"
	report, err := r.status()
	if err != nil {
		return nil, err
	}
	rest := report.Partitions[min(r.number("skip"), len(report.Partitions)):]
	list := &partitionList{Report: report, Table: newPartitionTable(firstN(rest, pageRows))}
	if len(rest) > pageRows {
		list.Next = r.number("skip") + pageRows
	}
	return list, nil
}
