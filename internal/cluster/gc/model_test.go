package gc_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// versionModel keeps every version of every key.
type versionModel struct {
	mu       sync.Mutex
	versions map[string][]kept
}

type kept struct {
	at    op.Timestamp
	value string
}

func (k *versionModel) wrote(key string, at op.Timestamp, value string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.versions[key] = append(k.versions[key], kept{at, value})
}

func (k *versionModel) at(key string, at op.Timestamp) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	value := "-"
	for _, v := range k.versions[key] {
		if v.at <= at {
			value = v.value
		}
	}
	return value
}

// The test writes, deletes and holds at random for much longer than the retention. A historical
// read must be correct or report "collected", and the latter never within the retention or a hold.
func TestHistoricalReadsAgainstModel(t *testing.T) {
	longtest.SkipIfShort(t)
	for seed := range uint64(longtest.Pick(1, 2)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withHistory(t, func(t *testing.T, n *node.Node) {
				historicalReadsAgainstModel(t, n, rand.New(rand.NewPCG(seed, 77)))
			})
		})
	}
}

func historicalReadsAgainstModel(t *testing.T, n *node.Node, rnd *rand.Rand) {
	model := &versionModel{versions: map[string][]kept{}}
	var holds []gc.Hold
	var times []op.Timestamp
	right, collected := 0, 0
	for step := range 250 {
		key := fmt.Sprint("k", rnd.IntN(6))
		o, value := op.Op(&op.Set{Key: []byte(key), Value: fmt.Append(nil, step)}), fmt.Sprint(step)
		if rnd.IntN(4) == 0 {
			o, value = &op.Delete{Key: []byte(key)}, "-"
		}
		clustertest.Do(t, n, o)
		at := clustertest.Do(t, n, &op.Version{Name: op.Key([]byte(key))})[0].TS
		model.wrote(key, at, value)
		times = append(times, clustertest.Now(t, n))
		switch rnd.IntN(12) {
		case 0:
			if hold, err := n.GC().History().Hold(context.Background(), gc.Holder{}, times[max(0, len(times)-1-rnd.IntN(5))], 10*testRetention.Milliseconds()); err == nil {
				holds = append(holds, hold)
			}
		case 1:
			if len(holds) > 0 {
				i := rnd.IntN(len(holds))
				if _, err := n.GC().History().Release(context.Background(), gc.Holder{}, holds[i].ID); err != nil {
					t.Fatal(err)
				}
				holds = append(holds[:i], holds[i+1:]...)
			}
		}
		time.Sleep(time.Duration(rnd.IntN(int(testRetention / 10))))
		present := clustertest.Now(t, n)
		kept := present.Add(-testRetention.Milliseconds())
		for _, h := range holds {
			if h.Until > present {
				kept = min(kept, h.At)
			}
		}
		for range 4 {
			key, at := fmt.Sprint("k", rnd.IntN(6)), times[rnd.IntN(len(times))]
			switch got, want := readAt(t, n, key, at), model.at(key, at); {
			case got == "collected" && at >= kept:
				t.Fatalf("%s at %d was collected, and the history is kept from %d on", key, at, kept)
			case got == "collected":
				collected++
			case got != want:
				t.Fatalf("%s at %d is %q, want %q", key, at, got, want)
			default:
				right++
			}
		}
	}
	if right < 60 || collected < 60 {
		t.Errorf("%d reads were right and %d collected", right, collected)
	}
}

// Holds race with the safe point. Every hold that is granted must keep its history.
func TestHoldsAgainstTheSafePoint(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 2)
		cfg.GC.Retention = 200 * time.Millisecond // about the age of the held timestamp
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		granted, refused := 0, 0
		for i := range 150 {
			clustertest.Do(t, n, &op.Set{Key: []byte("k"), Value: fmt.Append(nil, i)})
			at := clustertest.Now(t, n)
			clustertest.Do(t, n, &op.Set{Key: []byte("k"), Value: []byte("other")})
			time.Sleep(time.Duration(150+i%250) * time.Millisecond)
			hold, err := n.GC().History().Hold(context.Background(), gc.Holder{}, at, 60_000)
			if err != nil {
				refused++
				continue
			}
			granted++
			time.Sleep(time.Second)
			if got := readAt(t, n, "k", at); got != fmt.Sprint(i) {
				t.Fatalf("a hold was granted at %d, and what it holds is %q", at, got)
			}
			if _, err := n.GC().History().Release(context.Background(), gc.Holder{}, hold.ID); err != nil {
				t.Fatal(err)
			}
		}
		if granted < 10 || refused < 10 {
			t.Errorf("%d holds granted, %d refused", granted, refused)
		}
	})
}
