package console

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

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
	r.refresh = refreshMin + time.Duration(len(report.Partitions))*3*time.Millisecond
	return report, nil
}

type overview struct {
	*health.Report
	NodesUp        int
	PartitionCount int // without the meta group
	Charts         []chart
	Map            partitionMap
	Top            []health.Partition
	Recent         []health.Event
}

func overviewPage(r *request) (any, error) {
	r.Title = "Overview"
	report, err := r.status("TRAFFIC")
	if err != nil {
		return nil, err
	}
	o := &overview{
		Report: report, NodesUp: len(report.Nodes) - len(report.NodesDown()), PartitionCount: max(0, len(report.Partitions)-1),
		Charts: trafficCharts(report.Traffic), Map: newPartitionMap(report),
		Top: firstN(byImportance(report.Partitions), overviewRows), Recent: firstN(report.Events, overviewRows),
	}
	return o, nil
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
	Rows []health.Partition
	Next int // the offset of the next page, or 0
}

func partitionsPage(r *request) (any, error) {
	r.Title = "Partitions"
	report, err := r.status()
	if err != nil {
		return nil, err
	}
	rest := report.Partitions[min(r.number("skip"), len(report.Partitions)):]
	list := &partitionList{Report: report, Rows: firstN(rest, pageRows)}
	if len(rest) > pageRows {
		list.Next = r.number("skip") + pageRows
	}
	return list, nil
}
