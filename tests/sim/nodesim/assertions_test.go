package nodesim

import (
	"flag"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
)

var assertionSeeds = flag.Int("assertion-seeds", 3, "number of seeds of TestAssertions; -short runs the first")

// No write of a transaction with LOCKASSERT lands outside its holds, while nodes fail and partitions change.
func TestAssertions(t *testing.T) {
	longtest.SkipIfQuick(t)
	eachSeed(t, *assertionSeeds, func(t *testing.T, seed uint64) {
		if found := assertUnderFaults(t, seed, false); len(found) > 0 {
			t.Error(workload.Summary(found))
		}
	})
}

func TestAssertionBeforeItsTransactionIsCaught(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	t.Parallel()
	for seed := range uint64(10) { // A bug need not show in every run.
		if strings.Contains(strings.Join(assertUnderFaults(t, seed+1, true), "\n"), "outside the hold") {
			return
		}
	}
	t.Error("no write has landed outside its hold")
}

func assertUnderFaults(t *testing.T, seed uint64, separate bool) (found []string) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, dir, seed, worldOptions{groups: &fakegroup.Options{}, sessions: true})
		defer w.close()
		x := workload.NewAssertions(w.load)
		x.Separate = separate
		w.load.Run(4, w.conns, x.Hold)
		w.load.Run(8, w.conns, x.Step)
		var err error
		for _, f := range append(w.draw(processFault)[:1:1], w.draw()[:2]...) {
			if err == nil {
				err = w.inject(f)
			}
		}
		if err == nil && !separate {
			err = await(10*time.Minute, func() error { return w.load.Counts().AtLeast(x.Minimums()) })
		}
		w.load.Stop()
		w.late.drain()
		c := w.load.NewClient(w.conns()...)
		defer c.Close()
		if err == nil {
			err = await(2*recoverMax, func() error { return x.Finish(c) })
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Log(w.load.Counts())
		found = append(x.Check(), w.load.Failures()...)
	})
	return found
}
