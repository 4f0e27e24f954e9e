package fsm

import (
	"fmt"
	"io"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// The benchmarks in this file run one replica under sustained writes, at one eighth of a node's sizes.
const (
	steadyKeys     = 125_000
	steadyMemTable = 4 << 20
	// steadyRetention is the number of writes that the history covers. A round of collection follows
	// each 24th of it, as on a node.
	steadyRetention = 24 * 96 * steadyEntry
	steadyEntry     = 256 // writes in a log entry
	steadyEntryTime = 5 << op.CounterBits
)

// steadyReplica is a replica that also does its leader's and its node's share of collection.
type steadyReplica struct {
	*replica
	rnd    *rand.Rand
	values []byte
	writes int
	// trimmed counts the bytes deleted from the change index, and compactedAt is all freed bytes at the
	// last forced compaction.
	trimmed, compactedAt int64
}

// newSteadyReplica returns a replica with a full history.
func newSteadyReplica(b *testing.B) *steadyReplica {
	store, err := storage.Open(storage.Options{Dir: b.TempDir(), MemTableBytes: steadyMemTable, KeepTableBuffers: true})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = store.Close() })
	r := &steadyReplica{
		replica: &replica{t: b, store: store, now: 1 << 40, rules: op.Newest},
		rnd:     rand.New(rand.NewPCG(1, 2)), values: make([]byte, 1<<20),
	}
	_, _ = rand.NewChaCha8([32]byte{}).Read(r.values)
	store.ChangeIndex().Start(0)
	r.must(store.ChangeIndex().Complete())
	r.must(Create(store, 1, op.Position{}, op.Position{}))
	r.open(1)
	r.UseCaches(NewCaches(256<<20, 0))
	r.write(steadyKeys + steadyRetention)
	r.awaitIdle()
	return r
}

func (r *steadyReplica) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func steadyKey(i int) []byte { return fmt.Appendf(nil, "lg/%010d", i) }

// write sets n keys to 128 bytes: first each key once, and then random ones.
func (r *steadyReplica) write(n int) {
	sets, batch := make([]op.Set, steadyEntry), make(RequestBatch, steadyEntry)
	for end := r.writes + n; r.writes < end; {
		for i := range batch {
			key := r.writes
			if key >= steadyKeys {
				key = r.rnd.IntN(steadyKeys)
			}
			sets[i] = op.Set{Key: steadyKey(key), Value: r.values[r.rnd.IntN(len(r.values)-128):][:128]}
			batch[i] = &sets[i]
			r.writes++
		}
		r.now += steadyEntryTime
		r.do(batch)
		if r.writes%(steadyRetention/24) == 0 {
			r.collectRound()
		}
	}
}

// collectRound does what one round of package gc does.
func (r *steadyReplica) collectRound() {
	safe := r.now - steadyRetention/steadyEntry*steadyEntryTime
	r.one(&op.SafePoint{At: safe})
	for from := (&op.Position{}); from != nil; {
		snap := r.store.Snapshot()
		g, err := mvcc.FindGarbage(snap, op.SpaceKey, *from, nil, op.Position{}, safe, mvcc.GarbageLimits{Versions: 512, Span: 2048, Rows: 8192})
		snap.Close()
		r.must(err)
		for next := &g.From; g.Versions > 0 && next != nil; {
			next = r.one(&op.Collect{Space: op.SpaceKey, From: *next, To: g.To}).Next
		}
		from = g.Next
	}
	for freed := int64(1); freed > 0; r.trimmed += freed {
		var err error
		freed, err = r.store.ChangeIndex().Trim(safe)
		r.must(err)
	}
	size, err := r.store.Size()
	r.must(err)
	if freed := r.Freed() + r.trimmed; freed-r.compactedAt >= size/4 && r.store.ForceCompaction() {
		r.compactedAt = freed
	}
	r.must(r.store.Checkpoint(nil))
}

// usage returns the CPU time of the process, and the bytes that it has written to disks.
func (r *steadyReplica) usage() (cpu time.Duration, diskBytes int64) {
	var u syscall.Rusage
	r.must(syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), int64(u.Oublock) * 512
}

// awaitIdle waits for the compactions that earlier writes have caused.
func (r *steadyReplica) awaitIdle() {
	for before := -time.Hour; ; time.Sleep(1500 * time.Millisecond) {
		now, _ := r.usage()
		if now-before < 20*time.Millisecond {
			return
		}
		before = now
	}
}

// BenchmarkSteadyWrites reports what a replica pays for a write once its history is full: the state
// machine, the store, compactions and collection. An iteration replaces the whole history. The temporary
// directory must be on a disk.
func BenchmarkSteadyWrites(b *testing.B) {
	r := newSteadyReplica(b)
	cpuBefore, diskBefore := r.usage()
	for b.Loop() {
		r.write(steadyRetention)
	}
	r.awaitIdle()
	cpu, disk := r.usage()
	size, err := r.store.Size()
	r.must(err)
	writes := float64(b.N * steadyRetention)
	b.ReportMetric(float64(cpu-cpuBefore)/writes, "cpu-ns/write")
	b.ReportMetric(float64(disk-diskBefore)/writes, "disk-B/write")
	b.ReportMetric(float64(size>>20), "store-MiB")
}

// BenchmarkHistoryReads reports the CPU time of reads of a full history.
func BenchmarkHistoryReads(b *testing.B) {
	r := newSteadyReplica(b)
	_, err := r.Snapshot(io.Discard) // It maps all pages.
	r.must(err)
	key := func() []byte { return steadyKey(r.rnd.IntN(steadyKeys)) }
	past := func() op.Timestamp { return r.Safe() + op.Timestamp(r.rnd.Uint64N(uint64(r.now-r.Safe()))) }
	slots := func() (from, to op.Position) {
		from.Slot = uint16(r.rnd.IntN(op.Slots - 64))
		return from, op.Position{Slot: from.Slot + 64}
	}
	for _, c := range []struct {
		name string
		read func()
	}{
		{"asof", func() { r.readAt(past(), &op.Get{Key: key()}) }},
		{"history", func() { r.read(&op.History{Key: key(), Limit: 100}) }},
		{"changes", func() { r.read(&op.Changes{Space: op.SpaceKey, Since: past(), Limit: 100}) }},
		{"successor", func() {
			snap := r.store.Snapshot()
			defer snap.Close()
			_, err := mvcc.Successor(snap, op.Key(key()), past())
			r.must(err)
		}},
		{"backup", func() {
			from, to := slots()
			r.read(&op.ExportVersions{Space: op.SpaceKey, From: from, To: to, Since: r.Safe(), MaxBytes: 4 << 20})
		}},
		{"snapshot", func() {
			_, err := r.Snapshot(io.Discard)
			r.must(err)
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			before, _ := r.usage()
			for b.Loop() {
				c.read()
			}
			after, _ := r.usage()
			b.ReportMetric(float64(after-before)/float64(b.N), "cpu-ns/op")
		})
	}
}
