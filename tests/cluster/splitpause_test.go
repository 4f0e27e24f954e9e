package cluster

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

var splitsFlag = flag.Int("splits", 0, "number of splits that TestSplitPause measures; 0 skips it")

// splitClients is the number of clients that write continuously.
const splitClients = 50

// TestSplitPause measures how long a split blocks writes: the longest time around each split in
// which none of 50 clients completed a write. It asserts nothing.
func TestSplitPause(t *testing.T) {
	if *splitsFlag == 0 {
		t.Skip("-splits says how often to measure")
	}
	p := launch(t, *nodesFlag, "--partitions", "1")
	if err := p.Await(time.Minute, p.Placed); err != nil {
		t.Fatal(err)
	}
	w := newSplitWriters(t, p, inOneSlot)
	defer w.stop()
	var took []time.Duration
	for i := range *splitsFlag {
		time.Sleep(time.Second)
		w.take()
		// All clients write to one slot. Its partition is repeatedly split just before their keys.
		r, err := p.Do(0, 30*time.Second, "PARTITION", "SPLIT", fmt.Sprint(i+1), "AT", fmt.Sprintf("{t}%04d", i))
		if err != nil || r.Err() != "" {
			t.Fatal(r, err)
		}
		time.Sleep(time.Second)
		gap := longestGap(w.take())
		t.Logf("split %d: %v without a write, %s", i, gap.Round(time.Millisecond/10), r)
		took = append(took, gap)
	}
	slices.Sort(took)
	t.Logf("%d splits under %d clients: median %v, least %v, most %v", len(took), splitClients, took[len(took)/2], took[0], took[len(took)-1])
}

// splitWriters write through all nodes and record when each write was acknowledged.
type splitWriters struct {
	mu      sync.Mutex
	at      []time.Time
	ended   chan struct{}
	running sync.WaitGroup
}

// keyOf chooses the key that a client writes.
func newSplitWriters(t *testing.T, p *framework.Cluster, keyOf func(client int) string) *splitWriters {
	t.Helper()
	w := &splitWriters{ended: make(chan struct{})}
	for i := range splitClients {
		c, err := wire.Dial(p.Addr(i%*nodesFlag, framework.ClientPort), 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		w.running.Go(func() {
			defer c.Close()
			for key := keyOf(i); ; {
				select {
				case <-w.ended:
					return
				default:
				}
				if r, err := c.Do("SET", key, "v"); err != nil || r.Err() != "" {
					t.Errorf("%v, %v", r, err)
					return
				}
				w.mu.Lock()
				w.at = append(w.at, time.Now())
				w.mu.Unlock()
			}
		})
	}
	return w
}

// inOneSlot makes all clients write to one slot.
func inOneSlot(client int) string { return fmt.Sprintf("{t}z%d", client) }

// rate returns the acknowledged writes per second during an action.
func (w *splitWriters) rate(do func()) float64 {
	w.take()
	began := time.Now()
	do()
	return float64(len(w.take())) / time.Since(began).Seconds()
}

func (w *splitWriters) take() (at []time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at, w.at = w.at, nil
	return at
}

func (w *splitWriters) stop() {
	close(w.ended)
	w.running.Wait()
}

func longestGap(at []time.Time) (longest time.Duration) {
	for i := 1; i < len(at); i++ {
		longest = max(longest, at[i].Sub(at[i-1]))
	}
	return longest
}
