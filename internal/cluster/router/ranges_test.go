package router_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/raftgroup/simnet"
)

// fillKeys writes a few hundred keys, some with hash tags and zero bytes, with values of many
// sizes.
func fillKeys(t *testing.T, n *node.Node, rng *rand.Rand) (model map[string]string) {
	model = map[string]string{}
	var ops []op.Op
	for range 300 {
		key := fmt.Sprintf("%c%d", 'a'+rng.IntN(4), rng.IntN(200))
		switch rng.IntN(6) {
		case 0:
			key = "{" + key[:1] + "}" + key
		case 1:
			key += "\x00z"
		}
		model[key] = strings.Repeat("v", rng.IntN(50))
		ops = append(ops, clustertest.Set(key, model[key]))
	}
	for key := range model {
		if rng.IntN(5) == 0 {
			ops = append(ops, &op.Delete{Key: []byte(key)})
			delete(model, key)
		}
	}
	clustertest.Do(t, n, ops...)
	return model
}

// Paged scans of every kind over any number of partitions match a map.
func TestScansAgainstModel(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, partitions := range []int{1, 4, 16} {
		t.Run(fmt.Sprint(partitions), func(t *testing.T) {
			clustertest.RunNode(t, partitions, func(t *testing.T, n *node.Node) {
				rng := rand.New(rand.NewPCG(uint64(partitions), 5))
				model := fillKeys(t, n, rng)
				for range 60 {
					s := &op.Scan{Space: op.SpaceKey, Limit: uint32(1 + rng.IntN(40)), ByName: rng.IntN(2) == 0, Values: rng.IntN(2) == 0}
					if rng.IntN(2) == 0 {
						s.MaxBytes = uint32(1 + rng.IntN(300))
					}
					if rng.IntN(2) == 0 {
						s.Prefix = []byte{byte('a' + rng.IntN(4))}
					}
					if s.ByName && rng.IntN(2) == 0 {
						s.Start, s.End, s.After = fmt.Append(nil, "b", rng.IntN(99)), fmt.Append(nil, "c", rng.IntN(99)), rng.IntN(2) == 0
					}
					if rng.IntN(4) == 0 {
						s.Match = []byte("*1*")
					}
					scanAll(t, n, s, model)
				}
				if got := clustertest.Do(t, n, &op.Count{Space: op.SpaceKey})[0].Int; got != int64(len(model)) {
					t.Errorf("%d names are counted, there are %d", got, len(model))
				}
				flush(t, n, len(model))
			})
		})
	}
}

// scanAll reads all pages, both of the current state and of a snapshot.
func scanAll(t *testing.T, n *node.Node, first *op.Scan, model map[string]string) {
	t.Helper()
	now, err := n.Router().Now(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	scanAt(t, n, mvcc.Latest, first, model)
	scanAt(t, n, now, first, model)
}

func scanAt(t *testing.T, n *node.Node, at op.Timestamp, first *op.Scan, model map[string]string) {
	t.Helper()
	s, got := *first, []string{}
	for pages := 0; ; pages++ {
		out := n.Router().ReadAt(t.Context(), at, []op.Op{&s}, true)[0]
		if out.Err != nil {
			t.Fatal(out.Err)
		}
		if len(out.Items) > int(s.Limit) || pages > 2000 {
			t.Fatalf("a page of %d, or no end: %+v", len(out.Items), s)
		}
		for _, it := range out.Items {
			got = append(got, string(it.Key))
			if s.Values && string(it.Value) != model[string(it.Key)] {
				t.Fatalf("%q is %q", it.Key, it.Value)
			}
		}
		if out.Next == nil {
			break
		}
		if s.ByName {
			s.Start, s.After = out.Next.Name, true
		} else {
			s.From = *out.Next
		}
	}
	var want []string
	for key := range model {
		if strings.HasPrefix(key, string(first.Prefix)) && key >= string(first.Start) && !(first.After && key == string(first.Start)) &&
			(len(first.End) == 0 || key < string(first.End)) && (len(first.Match) == 0 || strings.Contains(key, "1")) {
			want = append(want, key)
		}
	}
	slices.SortFunc(want, func(a, b string) int {
		if sa, sb := int(op.Slot([]byte(a))), int(op.Slot([]byte(b))); !first.ByName && sa != sb {
			return sa - sb
		}
		return bytes.Compare([]byte(a), []byte(b))
	})
	if !slices.Equal(got, want) {
		t.Fatalf("%+v: %d names %q, want %d names %q", first, len(got), got, len(want), want)
	}
}

// flush hides all keys, of which there must be some, and checks that a newer one is kept.
func flush(t *testing.T, n *node.Node, there int) {
	t.Helper()
	count := &op.Count{Space: op.SpaceKey}
	out := clustertest.Do(t, n, count, &op.BeginFlush{Databases: op.AllDatabases}, clustertest.Set("newer", "1"), count)
	if out[0].Int != int64(there) || !out[1].Done || out[3].Int != 1 {
		t.Errorf("%d of %d keys before the flush and %d after it, want 1", out[0].Int, there, out[3].Int)
	}
}

// A flush that fails in a later partition reports the error.
func TestFlushFailsWithAPartition(t *testing.T) {
	clustertest.RunNode(t, 4, func(t *testing.T, n *node.Node) {
		if err := n.Replica(2).Group().Close(); err != nil {
			t.Fatal(err)
		}
		out := n.Router().Do(t.Context(), []op.Op{&op.BeginFlush{Databases: op.AllDatabases}})[0]
		if !errors.Is(out.Err, router.ErrClusterDown) {
			t.Errorf("the flush ends with %+v", out)
		}
	})
}

// An ordered scan over partitions that three nodes lead calls each node once per page. A node that has all replicas
// reads those, and needs no call for further pages.
func TestOrderedScanCallsEachNodeOnce(t *testing.T) {
	longtest.SkipIfShort(t)
	const partitions = 24
	testOrderedScanCalls(t, false, partitions, rpc.ScanForUser, partitions/2)
	testOrderedScanCalls(t, true, partitions, rpc.CloseAt, 0)
}

func testOrderedScanCalls(t *testing.T, hasReplicas bool, partitions int, call rpc.Kind, laterCallsMax int) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, dir, 3, partitions)
		defer c.Close()
		listers, leaders := c.Nodes, int64(2)
		if !hasReplicas {
			first := c.AddNodeWithoutReplicas()
			listers, leaders = c.Nodes[first:], 3
		}
		rng := rand.New(rand.NewPCG(1, 6))
		model := fillKeys(t, c.Nodes[0], rng)
		for began := time.Now(); ; time.Sleep(time.Second) {
			var led [3]int
			for id := range uint32(partitions) {
				led[c.AwaitLeader(id+1)]++
			}
			if slices.Max(led[:]) == partitions/3 {
				break
			}
			if time.Since(began) > 5*time.Minute {
				t.Fatalf("led by %v", led)
			}
		}
		// The scheduler decides whether a leader's confirmations take one message to a voter or two. With one slow node,
		// the other two ask only each other, so a scan takes at most eight confirmations and two reads.
		c.Net.Distance(clustertest.Address(2), 3*time.Millisecond)
		for i, n := range listers {
			scanAll(t, n, &op.Scan{Space: op.SpaceKey, Limit: 50, ByName: true, Values: true}, model)
			at, err := n.Router().Now(t.Context(), 1)
			if err != nil {
				t.Fatal(err)
			}
			var reads, others atomic.Int64
			c.Net.SetTap(func(r simnet.Request) bool {
				switch rpc.Kind(r.Body[0]) {
				case call:
					reads.Add(1)
				case rpc.Read, rpc.ReadForUser, rpc.ReadSnapshots, rpc.ScanForUser, rpc.CloseAt:
					others.Add(1)
				}
				return false
			})
			scan := func() {
				out := n.Router().ReadAt(t.Context(), at, []op.Op{&op.Scan{Space: op.SpaceKey, Limit: 50, ByName: true}}, true)[0]
				if out.Err != nil || len(out.Items) != 50 {
					t.Errorf("node %d: %d names, %v", i, len(out.Items), out.Err)
				}
			}
			scan()
			if got := reads.Load(); got != leaders || others.Load() > 0 {
				t.Errorf("node %d sent %d calls and %d other reads, want one call to each other node", i, got, others.Load())
			}
			fewest := math.MaxInt // Heartbeats may add calls.
			for range 25 {
				before := c.Net.Counters().Calls
				scan()
				fewest = min(fewest, c.Net.Counters().Calls-before)
			}
			if fewest > laterCallsMax {
				t.Errorf("node %d: %d messages", i, fewest)
			}
		}
	})
}

// A writer creates each key before it deletes the previous one, so there are always one or two.
func TestCountOfADatabaseIsAtomic(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 3, 32, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, clustertest.Set("0", "v"))
		c.Net.SetFaults(simnet.Faults{Latency: time.Millisecond})
		var written atomic.Bool
		go func() {
			defer written.Store(true)
			for i := range 150 {
				c.Do(0, clustertest.Set(fmt.Sprint(i+1), "v"))
				c.Do(0, &op.Delete{Key: fmt.Append(nil, i)})
			}
		}()
		for !written.Load() {
			if n := c.Do(1, &op.CountDatabase{Space: op.SpaceKey})[0].Int; n != 1 && n != 2 {
				t.Errorf("counted %d keys", n)
			}
		}
	})
}
