package router_test

import (
	"fmt"
	"testing"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// A watcher continues after the page, so it would skip every change that the page lacks.
func TestAppliedChangesReturnsOnlyWholePages(t *testing.T) {
	clustertest.RunNode(t, 2, func(t *testing.T, n *node.Node) {
		since := clustertest.Now(t, n)
		for i := range 3 {
			clustertest.Do(t, n, clustertest.Set(fmt.Sprint("{a}", i), "v"))
			clustertest.Do(t, n, clustertest.Set(fmt.Sprint("{b}", i), "v"))
		}
		expect := func(what, prefix string, limit uint32, want int) {
			t.Helper()
			page, ok := n.Router().AppliedChanges(&op.Changes{Space: op.SpaceKey, Prefix: []byte(prefix), Since: since, Limit: limit, MaxBytes: 1 << 20})
			if ok != (want > 0) || ok && len(page.Items) != want {
				t.Errorf("%s: got %d changes and %v, want %d", what, len(page.Items), ok, want)
			}
		}
		expect("one partition", "{a}", 10, 3)
		expect("two partitions", "{", 10, 0)
		expect("more changes than the limit", "{a}", 2, 0)
		clustertest.Do(t, n, &op.Prepare{Ops: []op.Op{clustertest.Set("{a}0", "new")}, Txn: clustertest.Now(t, n), Primary: op.Key([]byte("p"))})
		clustertest.Do(t, n, clustertest.Set("{a}1", "later"))
		expect("behind an intent", "{a}", 10, 0)
		clustertest.Do(t, n, clustertest.Get("{a}0")) // The read resolves the intent.
	})
}
