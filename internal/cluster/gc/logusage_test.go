package gc

import (
	"testing"

	"kahuna/raftgroup"
)

func TestMayKeepLog(t *testing.T) {
	const partition = 1 << 30
	down, copying, advancing := raftgroup.Status{}, raftgroup.Status{SendingSnapshot: true}, raftgroup.Status{CatchingUp: true}
	for name, c := range map[string]struct {
		usage  logUsage
		member raftgroup.Status
		keep   bool
	}{
		"smaller than the partition":   {logUsage{partition - 1, 1000, 4 * partition}, down, true},
		"as large as the partition":    {logUsage{partition, 1000, 4 * partition}, down, false},
		"too many entries":             {logUsage{partition / 8, partition / keptEntryBytesMin, 4 * partition}, down, false},
		"large during a copy":          {logUsage{2 * partition, partition, 4 * partition}, copying, true},
		"large after a copy":           {logUsage{2 * partition, 1000, 4 * partition}, advancing, true},
		"a member that stays too slow": {logUsage{2 * partition, catchUpEntriesMax, 4 * partition}, advancing, false},
		"without space":                {logUsage{partition / 2, 1000, partition / 2}, down, false},
		"without space during a copy":  {logUsage{partition / 2, 1000, partition / 2}, copying, false},
	} {
		if got := c.usage.mayKeep(&c.member, partition); got != c.keep {
			t.Errorf("%s: mayKeep returned %t", name, got)
		}
	}
}
