package storage

import (
	"bufio"
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/storage/badgerx"
)

// crashWorkload fills a test memtable with a few thousand batches.
var crashWorkload = workload{keys: 400, valueBytes: 120}

// TestMain doubles as the process that the crash tests kill.
func TestMain(m *testing.M) {
	if dir := os.Getenv("STORAGE_TEST_CHILD"); dir != "" {
		every, _ := strconv.Atoi(os.Getenv("STORAGE_TEST_CHECKPOINT_EVERY"))
		if os.Getenv("STORAGE_TEST_FILED") != "" {
			crashWorkload = filedWorkload
		}
		child(dir, os.Getenv("STORAGE_TEST_BOOT"), uint64(every), os.Getenv("STORAGE_TEST_THROUGH") != "")
	}
	os.Exit(m.Run())
}

// child commits batches until it is killed, and prints each commit and checkpoint. With through, it
// flushes each batch to Badger before printing.
func child(dir, boot string, every uint64, through bool) {
	o := testOptions(dir)
	o.BootID = boot
	s, err := Open(o)
	if err != nil {
		panic(err)
	}
	n, err := crashWorkload.check(s)
	if err != nil {
		panic(err)
	}
	fmt.Println("open", n)
	for n++; ; n++ {
		commit := crashWorkload.commit
		if through {
			commit = crashWorkload.commitThrough
		}
		if err := commit(s, n); err != nil {
			panic(err)
		}
		fmt.Println("commit", n)
		if every > 0 && n%every == 0 {
			if err := s.Checkpoint(nil); err != nil {
				panic(err)
			}
			fmt.Println("checkpoint", n)
		}
	}
}

// progress is what a child printed before it was killed.
type progress struct{ opened, committed, checkpointed uint64 }

// runAndKill kills a child with SIGKILL after it has committed the given number of batches. The
// child flushes every batch to Badger.
func runAndKill(t *testing.T, dir, boot string, batches, every uint64) progress {
	t.Helper()
	return runChild(t, dir, boot, batches, every, "STORAGE_TEST_THROUGH=1")
}

// runPending is runAndKill without explicit flushes.
func runPending(t *testing.T, dir, boot string, batches, every uint64) progress {
	t.Helper()
	return runChild(t, dir, boot, batches, every)
}

func runChild(t *testing.T, dir, boot string, batches, every uint64, env ...string) progress {
	t.Helper()
	c := exec.Command(os.Args[0], "-test.run=^$")
	c.Env = append(append(os.Environ(), env...), "STORAGE_TEST_CHILD="+dir, "STORAGE_TEST_BOOT="+boot,
		fmt.Sprint("STORAGE_TEST_CHECKPOINT_EVERY=", every))
	var problems bytes.Buffer
	c.Stderr = &problems
	out, err := c.StdoutPipe()
	must(t, err)
	must(t, c.Start())
	var p progress
	for lines := bufio.NewScanner(out); lines.Scan(); {
		what, number, _ := strings.Cut(lines.Text(), " ")
		n, err := strconv.ParseUint(number, 10, 64)
		if err != nil {
			continue // a line cut by the kill, or other test output
		}
		switch what {
		case "open":
			p.opened = n
		case "commit":
			p.committed = n
		case "checkpoint":
			p.checkpointed = n
		}
		if p.committed >= p.opened+batches {
			_ = c.Process.Kill()
		}
	}
	_ = c.Wait()
	if p.committed == 0 {
		t.Fatalf("the child did nothing: %s", problems.String())
	}
	return p
}

// kill -9 leaves a prefix of the batches that includes the last checkpoint.
func TestKillLeavesPrefix(t *testing.T) {
	longtest.SkipIfShort(t)
	lost := 0
	for _, every := range []uint64{0, 37, 900} {
		t.Run(fmt.Sprint("checkpoint every ", every), func(t *testing.T) {
			dir, rnd := disktest.Dir(t), rand.New(rand.NewPCG(every, 2))
			var floor uint64
			for i := range 4 {
				p := runPending(t, dir, "boot-1", 1+rnd.Uint64N(4000), every)
				s := mustOpen(t, testOptions(dir))
				n, err := crashWorkload.check(s)
				if err != nil || n < max(floor, p.checkpointed) || n > p.committed+1 {
					t.Fatalf("kill %d: at batch %d of %d, %d was durable: %v", i, n, p.committed, max(floor, p.checkpointed), err)
				}
				if n < p.committed {
					lost++
				}
				floor = n
				must(t, s.Close())
			}
		})
	}
	if lost == 0 {
		t.Error("no kill lost anything: the test does not test")
	}
}

// kill -9 loses no flushed batch, with or without checkpoints.
func TestKillLosesNothing(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, every := range []uint64{0, 37} {
		t.Run(fmt.Sprint("checkpoint every ", every), func(t *testing.T) {
			dir, rnd := disktest.Dir(t), rand.New(rand.NewPCG(every, 1))
			var last progress
			for range 4 {
				p := runAndKill(t, dir, "boot-1", 1+rnd.Uint64N(2500), every)
				if p.opened < last.committed {
					t.Fatalf("%d batches were committed, %d are there", last.committed, p.opened)
				}
				last = p
			}
			s := openTest(t, dir)
			if n, err := crashWorkload.check(s); err != nil || n < last.committed {
				t.Fatalf("%d batches were committed, %d are there: %v", last.committed, n, err)
			}
		})
	}
}

// loseUnsynced simulates a power failure. It zeroes random pages of each memtable log after its
// checkpointed length, and may empty a log that the checkpoint does not list.
func loseUnsynced(t *testing.T, dir string, rnd *rand.Rand) {
	t.Helper()
	last, err := readCheckpoint(dir)
	must(t, err)
	if last == nil {
		last = &checkpoint{}
	}
	mems, _, err := badgerx.ListFiles(dir)
	must(t, err)
	for _, m := range mems {
		path := filepath.Join(dir, m.Name)
		extent, listed := findExtent(last.mems, m.ID)
		b, err := os.ReadFile(path)
		must(t, err)
		if !listed && rnd.IntN(6) == 0 {
			must(t, os.Truncate(path, 0))
			continue
		}
		const page = 4096
		for at := (extent.End + page - 1) / page * page; at < int64(len(b)); at += page {
			if rnd.IntN(4) == 0 {
				clear(b[at:min(at+page, int64(len(b)))])
			}
		}
		if rnd.IntN(4) == 0 { // the rest of the last synced page may be lost too
			clear(b[extent.End:min(int64(len(b)), (extent.End+page-1)/page*page)])
		}
		must(t, os.WriteFile(path, b, 0o600))
	}
}

// A power cut leaves a prefix, at or after the last checkpoint.
func TestPowerCutLeavesPrefix(t *testing.T) {
	longtest.SkipIfShort(t)
	dir, rnd := disktest.Dir(t), rand.New(rand.NewPCG(7, 7))
	floor, lost := uint64(0), 0
	for i := range 9 {
		boot := fmt.Sprint("boot-", i)
		run := []func(*testing.T, string, string, uint64, uint64) progress{runAndKill, runPending}[i%2]
		p := run(t, dir, boot, 1+rnd.Uint64N(3000), []uint64{0, 50, 700}[i%3])
		if p.opened < floor {
			t.Fatalf("cut %d: at batch %d, but %d was durable", i, p.opened, floor)
		}
		// Open makes the state that it recovers durable.
		floor = max(p.opened, p.checkpointed)
		before := copyDir(t, dir)
		loseUnsynced(t, dir, rnd)
		o := testOptions(dir)
		o.BootID = boot + "-after"
		s, err := Open(o)
		if err != nil {
			t.Fatalf("cut %d: %v", i, err)
		}
		n, err := crashWorkload.check(s)
		if err != nil || n < floor {
			t.Fatalf("cut %d: at batch %d, %d was durable, %d committed: %v (files in %s)", i, n, floor, p.committed, err, before)
		}
		if n < p.committed {
			lost++
		}
		must(t, s.Checkpoint(nil))
		floor = n
		must(t, s.Close())
	}
	if lost == 0 {
		t.Error("no cut lost anything: the test does not test")
	}
}

// Negative control: without truncation, a simulated power failure does not leave a prefix.
func TestPowerCutNegativeControl(t *testing.T) {
	rnd := rand.New(rand.NewPCG(9, 9))
	for range 12 {
		dir := disktest.Dir(t)
		runAndKill(t, dir, "boot-1", 2500, 900)
		loseUnsynced(t, dir, rnd)
		mems, _, err := badgerx.ListFiles(dir)
		must(t, err)
		last, err := readCheckpoint(dir)
		must(t, err)
		if (&recoveryPlan{}).afterKill(dir, last, mems) != nil {
			return // detected
		}
		// With the same boot ID, recovery trusts the logs.
		s, err := Open(testOptions(dir))
		if err != nil {
			return // detected
		}
		_, err = crashWorkload.check(s)
		_ = s.Close()
		if err != nil {
			return // detected
		}
	}
	t.Error("the simulated cuts do no damage")
}

// A log that outlived its flush must not resurrect a key that was deleted in its truncated part.
func TestPowerCutDropsFlushedMemtable(t *testing.T) {
	dir := disktest.Dir(t)
	s := mustOpen(t, testOptions(dir))
	set(t, s, "victim", "1")
	must(t, s.Checkpoint(nil))
	mems, _, err := badgerx.ListFiles(dir)
	must(t, err)
	if len(mems) != 1 {
		t.Fatal(mems)
	}
	early, err := os.ReadFile(filepath.Join(dir, mems[0].Name))
	must(t, err)
	saved, err := os.ReadFile(filepath.Join(dir, checkpointFile))
	must(t, err)
	b := s.NewBatch()
	b.Delete([]byte("victim"))
	must(t, b.Commit())
	must(t, s.Close()) // flushes; compaction may now drop the key and its tombstone
	must(t, os.WriteFile(filepath.Join(dir, mems[0].Name), early, 0o600))
	must(t, os.WriteFile(filepath.Join(dir, checkpointFile), saved, 0o600))
	o := testOptions(dir)
	o.BootID = "boot-2"
	p, err := planRecovery(dir, o.BootID)
	must(t, err)
	if len(p.keep) != 0 {
		t.Fatalf("a flushed memtable is kept: %v", p.keep)
	}
	s = mustOpen(t, o)
	defer s.Close()
	if got := get(t, s, "victim"); got != "-" {
		t.Fatal(got)
	}
}

// Recovery compares a log's first version with the tables' largest, so a batch that only deletes
// must write the witness key.
func TestDeletingBatchWritesWitness(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	set(t, s, "a", "1")
	b := s.NewBatch()
	b.Delete([]byte("a"))
	must(t, s.buffer.flush())
	must(t, b.Commit())
	must(t, s.buffer.flush())
	if get(t, s, string(witnessKey)) == "-" {
		t.Fatal("no trace")
	}
}

func TestBootIDDecidesTrust(t *testing.T) {
	dir := disktest.Dir(t)
	s := mustOpen(t, testOptions(dir))
	must(t, crashWorkload.commit(s, 1))
	must(t, s.Checkpoint(nil))
	must(t, crashWorkload.commitThrough(s, 2))
	live := copyDir(t, dir)
	must(t, s.Close())
	for boot, want := range map[string]uint64{"boot-1": 2, "boot-2": 1} {
		o := testOptions(copyDir(t, live))
		o.BootID = boot
		s := mustOpen(t, o)
		if n, err := crashWorkload.check(s); n != want || err != nil {
			t.Errorf("%s: batch %d, %v", boot, n, err)
		}
		must(t, s.Close())
	}
	o := testOptions(dir) // closed cleanly, so nothing is truncated
	o.BootID = "boot-3"
	s = mustOpen(t, o)
	defer s.Close()
	if n, err := crashWorkload.check(s); n != 2 || err != nil {
		t.Errorf("clean: batch %d, %v", n, err)
	}
}

// Everything that capture sees becomes durable.
func TestCheckpointIsOneMoment(t *testing.T) {
	dir := disktest.Dir(t)
	s := mustOpen(t, testOptions(dir))
	h, more, done := crashWorkload, make(chan struct{}, 10), make(chan struct{})
	go func() {
		defer close(done)
		n := uint64(0)
		for range more { // bounds the number of commits, and so the time to check them
			for range 3000 {
				n++
				must(t, h.commit(s, n))
			}
		}
	}()
	rounds := 10
	if testing.Short() || longtest.Quick() {
		rounds = 3
	}
	for i := range rounds {
		more <- struct{}{}
		var at uint64
		must(t, s.Checkpoint(func() { at, _ = h.check(s) }))
		cut := copyDuring(t, dir)
		o := testOptions(cut)
		o.BootID = "boot-2"
		c, err := Open(o)
		must(t, err)
		if n, err := h.check(c); n < at || err != nil {
			t.Errorf("%d: captured at %d, found at %d: %v", i, at, n, err)
		}
		must(t, c.Close())
	}
	close(more)
	<-done
	must(t, s.Close())
}

// copyDuring copies a live store in an order that a power failure could produce: logs, then
// MANIFEST, then tables. It starts over if a compaction deletes a table meanwhile.
func copyDuring(t *testing.T, from string) string {
	t.Helper()
	for range 100 {
		to := disktest.Dir(t)
		if copyAll(from, to, formatFile) && copyAll(from, to, checkpointFile) && copyAll(from, to, "*.mem") &&
			copyAll(from, to, "MANIFEST") && copyAll(from, to, "*.sst") && copyAll(from, to, "*.hist") && copyAll(from, to, "*.val") {
			if ids, _, err := badgerx.ReadManifest(to, 0, false); err == nil {
				if _, err := badgerx.VerifyTables(to, ids); err == nil {
					return to
				}
			}
		}
	}
	t.Fatal("no copy to be had")
	return ""
}

func copyAll(from, to, pattern string) bool {
	names, _ := filepath.Glob(filepath.Join(from, pattern))
	for _, name := range names {
		b, err := os.ReadFile(name)
		if os.IsNotExist(err) && pattern == "*.mem" {
			continue
		}
		if info, err := os.Stat(name); pattern == "*.sst" && (err != nil || info.Size() != int64(len(b))) {
			return false // a partial copy could count as a checksum mismatch, which stops the live store
		}
		if err != nil || os.WriteFile(filepath.Join(to, filepath.Base(name)), b, 0o600) != nil {
			return false
		}
	}
	return true
}
