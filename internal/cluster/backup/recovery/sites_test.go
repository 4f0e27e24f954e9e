package recovery_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

// withTwoSites runs a test with the replication factor 4. The even nodes are in one zone, and the odd ones in another.
func withTwoSites(t *testing.T, nodes int, test func(f fixture)) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, nodes, 2, 1)
		c.Tune = func(i int, cfg *node.Config) { cfg.Replication, cfg.Zone = 4, fmt.Sprint("z", i%2) }
		c.OpenAll()
		defer c.Close()
		time.Sleep(10 * time.Second) // The votes settle.
		c.WaitPlaced()
		test(fixture{c, t, dir})
	})
}

// The link fails under load. Neither site serves, and each has every acknowledged write.
func TestRecoverEitherOfTwoSites(t *testing.T) {
	withTwoSites(t, 4, func(f fixture) {
		stop := f.transfer()
		time.Sleep(100 * time.Millisecond)
		f.Do(0, clustertest.Set("last", "acknowledged"))
		for _, link := range [][2]int{{0, 1}, {0, 3}, {2, 1}, {2, 3}} {
			f.Net.CutBoth(clustertest.Address(link[0]), clustertest.Address(link[1]))
		}
		for i, n := range f.Nodes {
			written := n.Router().Do(f.t.Context(), []op.Op{clustertest.Set("late", "x")})[0]
			if _, err := n.Router().Now(f.t.Context(), 1); err == nil || written.Err == nil {
				f.t.Errorf("node %d serves without the other site: %v, %v", i, err, written.Err)
			}
		}
		stop()
		for i := range f.Nodes {
			f.Stop(i)
		}
		for site := range 2 {
			if got := f.recoverWhole(f.dataDir(site), f.dataDir(site+2)); got.values["last"] == "" || !got.lossless {
				f.t.Errorf("site %d has %v:\n%s", site, got.values, got.report)
			}
		}
		if got, err := f.recover(false, f.dataDir(1)); err != nil || got.lossless {
			f.t.Errorf("one node gives %v:\n%s", err, got.report)
		}
	})
}

// A replica is about to move within the lost site, which would then have three of five votes and could commit alone.
func TestRecoverASiteDuringAMove(t *testing.T) {
	withTwoSites(t, 5, func(f fixture) {
		f.transferBriefly()
		var from, to string
		spare := 0
		for i := 0; i < 5; i += 2 {
			if id := f.Nodes[i].Stats().NodeID; slices.Contains(f.Nodes[1].Router().State().FindRange(1).Replicas, id) {
				from = id
			} else {
				spare, to = i, id
			}
		}
		f.Stop(spare) // The move cannot finish.
		err := f.Nodes[1].Meta().UpdateState(f.t.Context(), func(s *placement.State) error {
			next, err := placement.Apply(s, []placement.Decision{{Kind: placement.SetReplicas, Range: 1, From: from, To: to}}, clustertest.Now(f.t, f.Nodes[1]))
			if err == nil {
				*s = *next
			}
			return err
		})
		if err != nil {
			f.t.Fatal(err)
		}
		f.Stop(1)
		f.Stop(3)
		if got := f.recoverWhole(f.dataDir(1), f.dataDir(3)); got.lossless || strings.Count(got.report, "may be lost") != 1 {
			f.t.Errorf("the report is:\n%s", got.report)
		}
	})
}
