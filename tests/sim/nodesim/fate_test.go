package nodesim

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/round"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/raftgroup/simnet"
)

// victim is the partition that gets the fault.
const victim = 2

// fate is a cluster in which node 0 leads all partitions.
type fate struct {
	*clustertest.Cluster
	keys     [roundPartitions + 1]string // a name in each partition
	applying atomic.Int64                // how long the writes of the victim take to apply
	bundles  atomic.Int64
	syncs    atomic.Int64 // of node 0
}

func onFate(t *testing.T, test func(t *testing.T, f *fate)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		f := &fate{Cluster: clustertest.New(t, dir, 3, roundPartitions, 1)}
		defer f.Close()
		f.Tune = f.tune
		f.OpenAll()
		for id := range uint32(roundPartitions + 1) {
			f.Wait(func() error { return f.Nodes[0].Operator().Lead(t.Context(), id, f.Nodes[0].Stats().NodeID) })
		}
		for i := range 100 {
			key := fmt.Sprint("k", i)
			f.keys[f.Nodes[0].Router().Routes().Find(clustertest.Get(key))] = key
		}
		f.run(t, time.Second/10, func() {}) // The first write of each node also allocates its request IDs.
		f.Net.SetTap(func(r simnet.Request) bool {
			if bundleName(r.Body) != "" {
				f.bundles.Add(1)
			}
			return false
		})
		test(t, f)
	})
}

func (f *fate) tune(i int, cfg *node.Config) {
	cfg.KeepLeaders = true
	cfg.OnChanges = func(changes []mvcc.Change) {
		if takes := f.applying.Load(); takes > 0 && string(changes[0].Name.Key) == f.keys[victim] {
			time.Sleep(time.Duration(takes))
		}
	}
	cfg.Log.Sync = func(*os.File) error {
		if i == 0 {
			f.syncs.Add(1)
		}
		time.Sleep(50 * time.Microsecond)
		return nil
	}
}

// bystander is a client of a partition other than the victim.
type bystander struct {
	name   string
	renews bool
	// delayed has the requests that have taken longer than prompt.
	delayed []delay
}

type delay struct{ began, took time.Duration }

// prompt is the longest time for a request in a healthy cluster.
const prompt = 3 * time.Millisecond

// run lets a client at each node write to each partition, and another renew a lock there. The writers begin their requests at
// the same times. The fault begins after a fifth of the duration.
func (f *fate) run(t *testing.T, duration time.Duration, fault func()) (all []*bystander) {
	start := time.Now()
	var clients sync.WaitGroup
	repeat := func(i int, id uint32, period time.Duration, o op.Op) {
		b := &bystander{name: fmt.Sprintf("%T at node %d in partition %d", o, i, id), renews: op.Renews(o)}
		if id != victim {
			all = append(all, b)
		}
		clients.Go(func() {
			for time.Since(start) < duration {
				began := time.Now()
				if out := f.Nodes[i].Router().Do(t.Context(), []op.Op{o})[0]; out.Err != nil && id != victim {
					t.Errorf("%s: %v", b.name, out.Err)
				}
				if took := time.Since(began); took > prompt {
					b.delayed = append(b.delayed, delay{began.Sub(start), took})
				}
				time.Sleep(period - time.Since(start)%period)
			}
		})
	}
	for i := range f.Nodes {
		for id := uint32(1); id <= roundPartitions; id++ {
			repeat(i, id, 4*time.Millisecond, clustertest.Set(f.keys[id], "v"))
		}
	}
	time.Sleep(duration / 5)
	fault()
	time.Sleep(4*time.Millisecond - time.Since(start)%(4*time.Millisecond) + 2*time.Millisecond)
	for i := range f.Nodes {
		repeat(i, victim+1, 97*time.Millisecond, &op.LockExtend{Name: []byte(f.keys[victim+1]), Owner: []byte("o"), TTLMilli: 1000})
	}
	clients.Wait()
	return all
}

// Invariant: a partition that is slow, elects a leader or has lost its majority delays the others at most once, and never
// their renewals. TestRemovedFixesAreCaught has the negative controls.
func TestPartitionsShareWorkNotFate(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	t.Parallel()
	const (
		delayMax = prompt + round.Patience + round.Lag
		// The leader and a forwarding node each find the straggler by themselves, one after the other.
		episodeMax = 2*round.Patience + round.Lag
	)
	for name, fault := range map[string]func(f *fate){
		"every entry is slow": func(f *fate) { f.applying.Store(int64(30 * time.Millisecond)) },
		"one entry is huge":   func(f *fate) { f.applying.Store(int64(time.Second)) },
		"election":            func(f *fate) { f.Nodes[0].Replica(victim).Group().StepDown() },
		"no majority": func(f *fate) {
			for _, n := range f.Nodes[1:] {
				if err := n.Replica(victim).Group().Close(); err != nil {
					t.Error(err)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onFate(t, func(t *testing.T, f *fate) {
				for _, b := range f.run(t, time.Second, func() { fault(f) }) {
					tooLong := slices.ContainsFunc(b.delayed, func(d delay) bool { return b.renews || d.took > delayMax })
					again := slices.ContainsFunc(b.delayed, func(d delay) bool { return d.began > b.delayed[0].began+episodeMax })
					if tooLong || again {
						t.Errorf("the victim has delayed %s: %v", b.name, b.delayed)
					}
				}
				if f.bundles.Load() < 100 {
					t.Errorf("vacuous run: only %d bundles were sent", f.bundles.Load())
				}
			})
		})
	}
}

// Four partitions need about as many messages and syncs as one. If a round starts before all the writers of an instant have
// arrived, the others need a second round.
func TestPartitionsShareMessagesAndSyncs(t *testing.T) {
	longtest.SkipIfShort(t)
	t.Parallel()
	onFate(t, func(t *testing.T, f *fate) {
		cost := func() (calls, syncs int) {
			calls, syncs = f.Net.Counters().Calls, int(f.syncs.Load())
			f.run(t, 200*time.Millisecond, func() {})
			return f.Net.Counters().Calls - calls, int(f.syncs.Load()) - syncs
		}
		calls, syncs := cost()
		for id := range f.keys {
			f.keys[id] = f.keys[victim]
		}
		callsOfOne, syncsOfOne := cost()
		t.Logf("four partitions took %d calls and %d syncs, and one took %d and %d", calls, syncs, callsOfOne, syncsOfOne)
		if calls > 2*callsOfOne || syncs > 2*syncsOfOne {
			t.Error("the partitions do not share their messages and syncs")
		}
	})
}
