package cluster

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"
)

var mergesFlag = flag.Int("merges", 0, "number of merges that TestMergePause measures; 0 skips it")

// TestMergePause measures how long a merge blocks writes to the subsumed partition: the longest
// time around each merge in which none of 50 clients completed a write. It asserts nothing.
func TestMergePause(t *testing.T) {
	if *mergesFlag == 0 {
		t.Skip("-merges says how often to measure")
	}
	p := launch(t, *nodesFlag, "--partitions", "1")
	if err := p.Await(time.Minute, p.Placed); err != nil {
		t.Fatal(err)
	}
	w := newSplitWriters(t, p, inOneSlot)
	defer w.stop()
	var took []time.Duration
	for i := range *mergesFlag {
		// All clients write to one slot of the right partition, which the merge subsumes.
		child := fmt.Sprint(i + 2)
		r, err := p.Do(0, 30*time.Second, "PARTITION", "SPLIT", "1", "AT", "{t}")
		if err != nil || r.Err() != "" {
			t.Fatal(r, err)
		}
		time.Sleep(2 * time.Second)
		if err := p.Await(time.Minute, func() error { // a merge is cancelled if a busy member delays it
			w.take()
			r, err = p.Do(0, 30*time.Second, "PARTITION", "MERGE", "1", child)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		gap := longestGap(w.take())
		t.Logf("merge %d: %v without a write, %s", i, gap.Round(time.Millisecond/10), r)
		took = append(took, gap)
	}
	slices.Sort(took)
	t.Logf("%d merges under %d clients: median %v, least %v, most %v", len(took), splitClients, took[len(took)/2], took[0], took[len(took)-1])
}
