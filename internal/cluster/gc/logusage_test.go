package gc

import "testing"

func TestMayKeepLog(t *testing.T) {
	const partition = 1 << 30
	for name, c := range map[string]struct {
		usage         logUsage
		sending, keep bool
	}{
		"smaller than the partition":  {logUsage{partition - 1, 1000, 4 * partition}, false, true},
		"as large as the partition":   {logUsage{partition, 1000, 4 * partition}, false, false},
		"too many entries":            {logUsage{partition / 8, partition / keptEntryBytesMin, 4 * partition}, false, false},
		"large during a copy":         {logUsage{2 * partition, partition, 4 * partition}, true, true},
		"without space":               {logUsage{partition / 2, 1000, partition / 2}, false, false},
		"without space during a copy": {logUsage{partition / 2, 1000, partition / 2}, true, false},
	} {
		if got := c.usage.mayKeep(c.sending, partition); got != c.keep {
			t.Errorf("%s: mayKeep returned %t", name, got)
		}
	}
}
