package daemon

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// ageing is a cluster with two partitions and constant live data. The tags a and b are in different partitions.
type ageing struct {
	*simulated
	c      *pipeClient
	backup string   // the ID of the last one
	chain  []string // the files of the last full backup and of those after it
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
	if full {
		a.chain = nil
	} else {
		open += " SINCE " + a.backup
	}
	a.backup = plain(a.c.do(open))
	var content []byte
	for part := a.c.do("BACKUP READ"); !part.Nil() && !a.t.Failed(); part = a.c.do("BACKUP READ") {
		content = append(content, part.Text...)
	}
	a.c.do("BACKUP COMMIT nowhere")
	path := filepath.Join(a.t.TempDir(), "backup")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		a.t.Fatal(err)
	}
	a.chain = append(a.chain, path)
}

// contents returns a sorted line for each key, with its value, and for each hold, with its token.
func (a *ageing) contents() (lines []string) {
	for _, key := range a.c.do("KEYS *").Parts {
		lines = append(lines, fmt.Sprint("key ", key.Text, " ", a.c.do("GET "+key.Text).Text))
	}
	for cursor := ""; cursor != "0"; {
		page := a.c.do("LOCKSCAN " + cmp.Or(cursor, "0"))
		cursor = page.Parts[0].Text
		for _, name := range page.Parts[1].Parts {
			for _, hold := range a.c.do("LOCKINFO " + name.Text).Field("holders").Parts {
				lines = append(lines, fmt.Sprint("hold ", name.Text, " ", fieldText(hold, "owner"), " ", fieldText(hold, "token")))
			}
		}
	}
	slices.Sort(lines)
	return lines
}

// checkRestore replaces the cluster by one that is restored from the chain, and compares their contents.
func (a *ageing) checkRestore() {
	want := a.contents()
	a.restore(3, a.chain, backup.LoadOptions{})
	a.c = a.dial(3)
	if got := a.contents(); !slices.Equal(got, want) {
		a.t.Errorf("the restored cluster has %d keys and holds, and the source has %d:\n got: %.60q\nwant: %.60q", len(got), len(want), got, want)
	}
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
	time.Sleep(2 * time.Minute) // The scans that follow the last deletions must not count for other work.
	costs := map[string]uint64{"a failover": a.rows(a.moveLeaders)}
	costs["a watched change"] = a.rows(a.watchChange)
	time.Sleep(2 * time.Minute) // The work that follows the last writes has ended by then.
	a.c.do("SET large " + strings.Repeat("v", 80<<10))
	costs["an idle minute"] = a.rows(func() { time.Sleep(time.Minute) })
	return costs
}

func TestScansDoNotGrowWithThePast(t *testing.T) {
	longtest.SkipIfQuick(t)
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

// An incremental backup includes the deletions since its base, even those in dead spans, which other scans skip.
func TestRestoreOfAChainKeepsDeletions(t *testing.T) {
	withAgeing(t, 24*time.Hour, func(a *ageing) {
		const keys = 500
		mset, del := "MSET", "DEL"
		for i := range keys {
			mset += fmt.Sprintf(" {a}old/%d v", i)
			del += fmt.Sprintf(" {a}old/%d", i)
		}
		a.c.do(mset, "SET kept 1", "SET changed 1")
		a.backUp(true)
		a.churn()
		time.Sleep(time.Second) // The expiring keys have ended by then.
		a.c.do("SET changed 2", "UNLOCK held/0 me")
		a.backUp(false)
		a.c.want(keys, del)
		// A scan that meets the deleted keys makes its node learn their span.
		a.Wait(func() error {
			if rows := a.rows(func() { a.c.do("SCAN 0 COUNT 10000") }); rows >= keys {
				return fmt.Errorf("a scan still visits %d rows", rows)
			}
			return nil
		})
		a.backUp(false)
		a.checkRestore()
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
	longtest.SkipIfQuick(t)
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
		a.checkRestore()
	})
}
