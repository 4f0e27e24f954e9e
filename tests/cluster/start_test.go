package cluster

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"kahuna/tests/framework"
)

var startFlag = flag.Int("start-partitions", 0, "number of partitions in TestStart; 0 skips it")

// TestStart measures the start-up time and the memory per partition of a node with many partitions.
// It asserts nothing.
func TestStart(t *testing.T) {
	if *startFlag == 0 {
		t.Skip("-start-partitions says how many to measure with")
	}
	var took time.Duration
	var one, all float64
	t.Run("one", func(t *testing.T) { _, one = startAgain(t, 1) })
	t.Run("many", func(t *testing.T) { took, all = startAgain(t, *startFlag) })
	if t.Failed() || took == 0 {
		t.Skip("nothing was measured")
	}
	t.Logf("%d partitions are served %v after the start; the node takes %.0f MiB, %.3f MiB for each beyond the first",
		*startFlag, took.Round(time.Millisecond), all, (all-one)/float64(max(1, *startFlag-1)))
}

// startAgain restarts a node with the given number of partitions.
func startAgain(t *testing.T, partitions int) (took time.Duration, mib float64) {
	t.Helper()
	p := launch(t, 1, "--partitions", fmt.Sprint(partitions))
	if err := p.Stop(0); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if err := p.Start(0); err != nil {
		t.Fatal(err)
	}
	if err := p.Await(framework.PlaceMax, p.Placed); err != nil {
		t.Fatal(err)
	}
	took = time.Since(began)
	<-time.After(10 * time.Second)
	return took, float64(residentKiB(t, p.PID(0))) / 1024
}
