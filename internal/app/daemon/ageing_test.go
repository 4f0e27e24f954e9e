package daemon

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// ageing is a cluster with two partitions and constant live data. The tags a and b are in different partitions.
type ageing struct {
	*simulated
	c      *pipeClient
	backup string // the ID of the last one
}

func withAgeing(t *testing.T, retention time.Duration, test func(a *ageing)) {
	longtest.SkipIfShort(t)
	cfg := configWith(t, "partitions", "2", "memory-bytes-max", "256MiB", "history-bytes-max", "10GiB",
		"history-retention-ms", fmt.Sprint(retention.Milliseconds()))
	simulate(t, cfg, 0, func(s *simulated) {
		s.tune = func(_ int, c *node.Config) { c.KeepLeaders = true }
		for i := range 3 {
			s.start(i)
			s.WaitReady(i)
		}
		s.WaitPlaced()
		a := &ageing{simulated: s, c: s.dial(0)}
		for i := range 50 {
			a.c.do(fmt.Sprintf("LOCK pool %x 86400000 PERMITS 1000", rand.Uint64()), fmt.Sprintf("LOCK held/%d me 86400000", i), "LEASE GRANT 86400000")
		}
		test(a)
	})
}

// churn creates and ends a hundred locks, permits, leases, expiring keys and writes across partitions, all with new names.
func (a *ageing) churn() {
	var clients sync.WaitGroup
	for i := range 20 {
		c := a.dial(i % 3)
		clients.Go(func() {
			defer c.Close()
			for range 5 {
				const lines = "LOCK @ me 60000;UNLOCK @ me;LOCK pool @ 60000 PERMITS 1000;UNLOCK pool @;SET session/@ v PX 100;" +
					"MSET {a}@ 1 {b}@ 1;DEL {a}@ {b}@;LEASE GRANT 60000"
				name := fmt.Sprintf("%x", rand.Uint64())
				lease := plain(c.do(strings.Split(strings.ReplaceAll(lines, "@", name), ";")...))
				c.do("KSET worker/"+name+" v LEASE "+lease, "LEASE REVOKE "+lease)
			}
		})
	}
	clients.Wait()
}

// moveLeaders gives each partition to another node, and waits until that serves.
func (a *ageing) moveLeaders() {
	for id := uint32(1); id <= 2; id++ {
		a.c.do(fmt.Sprint("PARTITION LEADER ", id, " n", (a.AwaitLeader(id)+1)%3))
	}
	a.c.do("SET {a} v")
	a.c.do("SET {b} v")
}

func (a *ageing) backUp(full bool) {
	open := "BACKUP OPEN"
	if !full {
		open += " SINCE " + a.backup
	}
	a.backup = plain(a.c.do(open))
	for !a.c.do("BACKUP READ").Nil() && !a.t.Failed() {
	}
	a.c.do("BACKUP COMMIT nowhere")
}

// watchChange reads a change while an unrelated transaction has an intent in its partition.
func (a *ageing) watchChange() {
	id, name := clustertest.Now(a.t, a.Nodes[0]), op.Key([]byte("{a}unrelated"))
	a.Do(0, &op.Prewrite{Txn: id, Primary: name, AtPrimary: true, Deadline: id.Add(5000), Names: []op.Name{name},
		Writes: []op.Write{{Name: name, Type: 1, Value: []byte("v")}}})
	since := a.c.do("KCHANGES {a}config").Parts[0].Text
	a.c.do("SET {a}config v")
	if changes := a.c.do("KCHANGES {a}config SINCE " + since).Parts[1]; len(changes.Parts) != 1 {
		a.t.Errorf("the changes are %s", plain(changes))
	}
}

// rows returns the rows that the scans of all nodes visit during some work.
func (a *ageing) rows(work func()) (rows uint64) {
	for _, n := range a.Nodes[:3] {
		rows -= n.Store().RowsScanned()
	}
	work()
	for _, n := range a.Nodes[:3] {
		rows += n.Store().RowsScanned()
	}
	return rows
}

// costs returns the rows of each kind of work that must not depend on the past.
func (a *ageing) costs() map[string]uint64 {
	costs := map[string]uint64{"a failover": a.rows(a.moveLeaders)}
	costs["a watched change"] = a.rows(a.watchChange)
	time.Sleep(2 * time.Minute) // The work that follows the last writes has ended by then.
	a.c.do("SET large " + strings.Repeat("v", 80<<10))
	costs["an idle minute"] = a.rows(func() { time.Sleep(time.Minute) })
	return costs
}

func TestScansDoNotGrowWithThePast(t *testing.T) {
	withAgeing(t, 24*time.Hour, func(a *ageing) {
		young := a.costs()
		for range 30 {
			a.churn()
		}
		for work, rows := range a.costs() {
			t.Logf("%s visits %d rows in the new cluster, and %d in the old one", work, young[work], rows)
			// A scan reads one deleted row after each live one before it seeks.
			allowed := 2*young[work] + 10
			if work == "an idle minute" { // Each poll of the expiry index can meet a run of markers that is too short for a dead span.
				allowed += 3 * 120 * 32
			}
			if rows > allowed {
				t.Errorf("%s depends on the past", work)
			}
		}
	})
}

// usage returns the live heap in MiB, without the write buffers, and the number of goroutines.
func (a *ageing) usage() (heap, goroutines int) {
	for _, n := range a.Nodes[:3] {
		if err := n.Store().Checkpoint(nil); err != nil {
			a.t.Fatal(err)
		}
	}
	time.Sleep(time.Second)
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc >> 20), runtime.NumGoroutine()
}

func TestPeriodicJobsLeaveNothingBehind(t *testing.T) {
	withAgeing(t, 10*time.Minute, func(a *ageing) {
		large := "SET large " + strings.Repeat("v", 2<<20)
		for range 8 { // fills the caches of the log, and replaces the first memtables, which are larger
			a.c.do(large)
			a.usage()
		}
		var heap, goroutines [30]int
		for round := range heap {
			a.churn()
			a.c.do(large, "BEGIN", "INCR rounds", "COMMIT")
			a.c.do("PARTITION CHECK")
			a.backUp(round%5 == 0)
			a.moveLeaders()
			a.Merge(0, 1, a.Split(0, 1, &op.Position{Slot: uint16(100 + 200*round)}))
			time.Sleep(30 * time.Second)
			heap[round], goroutines[round] = a.usage()
		}
		t.Logf("heap in MiB: %v; goroutines: %v", heap, goroutines)
		// A flush or a compaction can raise a single sample. The record caches of the three nodes gain about 10 MiB,
		// and the pools of workers fill in the first rounds.
		if grown := slices.Min(heap[27:]) - slices.Min(heap[:3]); grown > 25 {
			t.Errorf("the heap has grown by %d MiB", grown)
		}
		if grown := slices.Min(goroutines[27:]) - slices.Max(goroutines[:7]); grown > 18 {
			t.Errorf("there are %d more goroutines", grown)
		}
		if a.Nodes[0].GC().Stats().Collected == 0 {
			t.Error("no version was collected")
		}
	})
}
