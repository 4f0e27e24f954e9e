package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// behind returns the leader and a stopped follower that is so far behind that it needs a snapshot.
func behind(c *cluster) (leader, stale *node) {
	leader = c.leader()
	leader.propose("first")
	stale = c.others(leader)[0]
	c.caughtUp(leader, c.nodes[:len(leader.group.Status().Peers)]...)
	stale.stop()
	for i := range 30 {
		leader.propose(fmt.Sprint(i))
	}
	if err := leader.group.Compact(); err != nil {
		c.t.Fatal(err)
	}
	leader.propose("behind the marker")
	return leader, stale
}

func TestCrashWhileASnapshotReplacesTheState(t *testing.T) {
	inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
		leader, stale := behind(c)
		stale.machine.set(func() { stale.machine.restoring = errTest })
		stale.start()
		c.until("a fault", func() bool { return stale.faults.Load() == 1 })
		if err := stale.group.ReadIndex(t.Context()); !errors.Is(err, ErrFailed) {
			t.Fatal(err)
		}
		stale.stop()
		if len(stale.machine.commands()) != 0 {
			t.Fatal("the state is whole; the test is vacuous")
		}
		stale.machine.set(func() { stale.machine.restoring = nil })
		stale.start()
		if got := stale.machine.commands(); len(got) < 31 {
			t.Fatalf("%d commands when it was opened", len(got))
		}
		if _, err := os.Stat(filepath.Join(stale.dir, "group", spoolName)); err == nil {
			t.Fatal("the spool is still there")
		}
		c.caughtUp(leader, stale)
		leader.propose("in the end")
		c.caughtUp(leader, c.nodes...)
		// The leader may resend it, but the duplicate is filtered out.
		if n := len(stale.machine.restores); n != 2 {
			t.Fatalf("restored %d times", n)
		}
	})
}

func TestCorruptSpoolIsRejected(t *testing.T) {
	inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
		_, stale := behind(c)
		stale.machine.set(func() { stale.machine.restoring = errTest })
		stale.start()
		c.until("a fault", func() bool { return stale.faults.Load() == 1 })
		stale.group.Close()
		path := stale.group.store.snapshots.spoolPath()
		good, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		restored := len(stale.machine.restores)
		check := func(what string, bad []byte) {
			if err := os.WriteFile(path, bad, 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := stale.host.Open(stale.group.cfg); !errors.Is(err, ErrCorrupt) {
				t.Fatal(what, err)
			}
		}
		for i := 0; i < len(good); i += 5 {
			bad := append([]byte(nil), good...)
			bad[i] ^= 0x10
			check(fmt.Sprint("bit in byte ", i), bad)
		}
		for _, n := range []int{0, 1, 40, len(good) / 2, len(good) - 1} {
			check(fmt.Sprint("cut at ", n), good[:n])
		}
		if len(stale.machine.restores) != restored {
			t.Fatal("a corrupt spool changed the state")
		}
	})
}

// depose isolates the leader, leaves it with lost uncommitted entries, and returns it and its
// successor.
func (c *cluster) depose(lost int) (old, next *node) {
	old = c.leader()
	old.propose("first")
	c.caughtUp(old, c.nodes...)
	c.wires.isolate(old.id, true)
	for i := range lost {
		old.group.Propose([]byte(fmt.Sprint("lost ", i)))
	}
	return old, c.leader(c.others(old)...)
}

// The deposed leader's log extends past the snapshot with uncommitted entries. hashicorp/raft would
// keep them and receive the snapshot forever (#697).
func TestSnapshotOverEntriesThatWereNotCommitted(t *testing.T) {
	inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
		old, next := c.depose(60)
		for i := range 20 {
			next.propose(fmt.Sprint(i))
		}
		if err := next.group.Compact(); err != nil {
			t.Fatal(err)
		}
		if _, last, _ := old.group.store.log.bounds(); last <= next.group.Status().SnapshotIndex {
			t.Fatal("the log does not end behind the snapshot; the test is vacuous")
		}
		first := old.group.instance.Load()
		before := c.wires.sent(kindInstall)
		c.wires.isolate(old.id, false)
		c.caughtUp(next, old)
		next.propose("in the end")
		c.caughtUp(next, c.nodes...)
		if old.group.instance.Load() == first {
			t.Fatal("Raft was not started again")
		}
		if n := c.wires.sent(kindInstall) - before; n > 3 {
			t.Fatalf("%d snapshots were sent", n)
		}
	})
}

// The deposed leader's log ends at the snapshot's index with a conflicting entry. Raft must not use
// it as its last entry.
func TestSnapshotOverAnotherLastEntry(t *testing.T) {
	inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
		old, next := c.depose(60)
		_, last, _ := old.group.store.log.bounds()
		for i := 0; next.machine.Applied() < last; i++ {
			next.propose(fmt.Sprint(i))
		}
		if err := next.group.Compact(); err != nil {
			t.Fatal(err)
		}
		if at := next.group.Status().SnapshotIndex; at != last {
			t.Fatalf("the log ends at %d and the snapshot at %d; the test is vacuous", last, at)
		}
		c.wires.isolate(old.id, false)
		c.until("the snapshot is there", func() bool { return old.machine.restored() > 0 })
		next.propose("in the end")
		c.caughtUp(next, c.nodes...)
	})
}

func TestOlderSnapshotIsNotInstalled(t *testing.T) {
	inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
		l := c.leader()
		for i := range 20 {
			l.propose(fmt.Sprint(i))
		}
		c.caughtUp(l, c.nodes...) // A replica that lacks compacted entries gets a snapshot.
		if err := l.group.Compact(); err != nil {
			t.Fatal(err)
		}
		meta, old, err := l.group.store.snapshots.Open("")
		if err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			l.propose(fmt.Sprint(20 + i))
		}
		f := c.others(l)[0]
		c.caughtUp(l, c.nodes...)
		if err := f.group.Compact(); err != nil {
			t.Fatal(err)
		}
		if err := installOn(l, f, meta, old); err != nil {
			t.Fatal(err)
		}
		if len(f.machine.restores) != 0 {
			t.Fatal("an older snapshot was installed")
		}
		l.propose("in the end")
		c.caughtUp(l, c.nodes...)
	})
}

// If an older snapshot gets past hasSnapshot, the replica stops instead of moving its state back.
func TestUnfilteredOlderSnapshotIsFatal(t *testing.T) {
	a := newAlone(t).open().lead()
	for i := range 10 {
		a.propose(fmt.Sprint(i))
	}
	g := a.group
	k, err := g.store.snapshots.Create(1, 5, 2, testConfiguration(), 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := k.Write([]byte("{}")); err != nil {
		t.Fatal(err)
	}
	if err := k.Close(); err != nil {
		t.Fatal(err)
	}
	machine := &fsmAdapter{group: g, instance: g.instance.Load(), last: g.store.progress.index.Load()}
	if err := machine.Restore(nil); err == nil {
		t.Fatal("it was restored")
	}
	if err := <-a.faults; !errors.Is(err, ErrFailed) || len(a.machine.restores) != 0 {
		t.Fatal(err, a.machine.restores)
	}
}

func TestSnapshotMetaNeverGoesBack(t *testing.T) {
	a := newAlone(t).open().lead()
	a.propose("x")
	if err := a.group.Compact(); err != nil {
		t.Fatal(err)
	}
	at := a.group.store.snapshots.index()
	if err := a.group.store.snapshots.set(&snapshotMeta{index: at - 1, term: 1}); !errors.Is(err, ErrNothingToCompact) {
		t.Fatal(err)
	}
	if a.group.store.snapshots.index() != at {
		t.Fatal("it went back")
	}
}

func TestReadsFollowTheConfiguration(t *testing.T) {
	inCluster(t, 1, 2, Timing{}, func(t *testing.T, c *cluster) {
		l, b := c.nodes[0], c.nodes[1]
		c.leader(l)
		want := func(step string, others int, asks bool) {
			t.Helper()
			before := c.wires.sent(kindConfirm)
			if err := l.group.ReadIndex(t.Context()); err != nil {
				t.Fatal(step, err)
			}
			if n := len(l.group.voters.load().others); n != others || asks != (c.wires.sent(kindConfirm) > before) {
				t.Fatal(step, n)
			}
		}
		want("alone", 0, false)
		for _, n := range c.nodes[1:] {
			p := Peer{ID: n.id, Addr: n.id}
			if err := l.group.AddNonvoter(t.Context(), p); err != nil {
				t.Fatal(err)
			}
			want("nonvoter added", len(l.group.voters.load().others), len(l.group.voters.load().others) > 0)
			c.caughtUp(l, n)
			if err := l.group.AddVoter(t.Context(), p); err != nil {
				t.Fatal(err)
			}
		}
		want("three", 2, true)
		if err := l.group.Remove(t.Context(), c.nodes[2].id); err != nil {
			t.Fatal(err)
		}
		c.nodes[2].stop()
		want("two", 1, true)
		if err := l.group.TransferLeadership(t.Context(), b.id); err != nil {
			t.Fatal(err)
		}
		c.leader(b)
		if err := b.group.Remove(t.Context(), l.id); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if err := l.group.ReadIndex(t.Context()); !errors.Is(err, ErrNotLeader) {
			t.Fatal("the removed one reads:", err)
		}
		l = b
		want("the other alone", 0, false)
	})
}

// A deposed leader truncates uncommitted entries, and its disk has no space for their replacements.
// It catches up once there is space.
func TestFullDiskAfterTruncation(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old, next := c.depose(5)
		next.propose("second")
		_, had, _ := old.group.store.log.bounds()
		old.refusal.Store(&errTest)
		c.wires.isolate(old.id, false)
		c.until("it gives up entries", func() bool { _, last, _ := old.group.store.log.bounds(); return last < had })
		time.Sleep(10 * time.Second)
		old.refusal.Store(nil)
		c.caughtUp(next, c.nodes...)
	})
}

// A snapshot arrives during a compaction at an earlier index. Raft would record the compaction as
// its latest snapshot, so it must restart.
func TestSnapshotWhileTheLogIsCompacted(t *testing.T) {
	inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("first")
		c.caughtUp(l, c.nodes...)
		f := c.others(l)[0]
		saves, goOn := make(chan struct{}), make(chan struct{})
		once := sync.OnceFunc(func() { close(saves); <-goOn })
		f.machine.set(func() { f.machine.saving = once })
		compacted := make(chan struct{})
		go func() {
			defer close(compacted)
			_ = f.group.Compact()
		}()
		<-saves
		f.machine.set(func() { f.machine.saving = nil })
		before := f.group.instance.Load()
		c.wires.isolate(f.id, true)
		for i := range 20 {
			l.propose(fmt.Sprint(i))
		}
		if err := l.group.Compact(); err != nil {
			t.Fatal(err)
		}
		c.wires.isolate(f.id, false)
		c.until("the snapshot is there", func() bool { return f.machine.restored() > 0 })
		time.Sleep(time.Second)
		close(goOn)
		<-compacted
		l.propose("in the end")
		c.caughtUp(l, c.nodes...)
		if f.group.instance.Load() == before {
			t.Fatal("Raft was not started again")
		}
	})
}

// Raft restarts between receiving a snapshot and installing it. The snapshot must be installed
// first, because later it would move the state back.
func TestRestartBeforeASnapshotIsInstalled(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("first")
		c.caughtUp(l, c.nodes...)
		f := c.others(l)[0]
		c.wires.isolate(f.id, true)
		for i := range 10 {
			l.propose(fmt.Sprint(i))
		}
		if err := l.group.Compact(); err != nil {
			t.Fatal(err)
		}
		meta, state, err := l.group.store.snapshots.Open("")
		if err != nil {
			t.Fatal(err)
		}
		k, err := f.group.store.snapshots.Create(1, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.Copy(k, state)
		if err := errors.Join(err, k.Close()); err != nil {
			t.Fatal(err)
		}
		before := f.group.instance.Load()
		before.requestRestart()
		c.until("Raft was started again", func() bool { now := f.group.instance.Load(); return now != nil && now != before })
		c.wires.isolate(f.id, false)
		l = c.leader()
		l.propose("in the end")
		c.caughtUp(l, f)
		f.stop()
		had := len(f.machine.commands())
		f.start()
		if has := len(f.machine.commands()); has < had {
			t.Fatalf("the state went back from %d commands to %d", had, has)
		}
		c.caughtUp(l, f)
	})
}

func TestNewerSnapshotMetaIsNotCorrupt(t *testing.T) {
	b := (&snapshotMeta{index: 1, term: 1, configuration: testConfiguration()}).encode()
	b = b[:len(b)-4]
	b[len(metaMagic)]++
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if _, _, err := decodeSnapshotMeta(b); err == nil || errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v, want an error about the format version", err)
	}
}
