package backup_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/locks"
	"kahuna/mvcc"
	"kahuna/txn/coord"
)

// onNodes runs test with a source node and a function that opens empty nodes to restore to.
func onNodes(t *testing.T, test func(t *testing.T, old *node.Node, fresh func(partitions int) *node.Node)) {
	t.Helper()
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		opened := 0
		open := func(partitions int) *node.Node {
			opened++
			cfg := clustertest.Config(filepath.Join(dir, fmt.Sprint(opened)), partitions)
			id := fmt.Sprintf("%040x", opened)
			cfg.RandomID = func() string { return id }
			cfg.Store.MemTableBytes = 32 << 20 // The smallest allowed setting, which fits large values.
			n := clustertest.Open(t, cfg)
			t.Cleanup(func() { clustertest.AwaitIdle(t, n); clustertest.Close(t, n) })
			return n
		}
		test(t, open(4), open)
	})
}

func saver(n *node.Node) *backup.Saver {
	users := func(list func(string) ([]archive.MetaEntry, error)) ([]archive.MetaEntry, error) { return list("acl/") }
	return backup.NewSaver(backup.Options{Node: n, NodeName: "n1", Meta: users, Logger: zerolog.Nop()})
}

func do(t *testing.T, n *node.Node, ops ...op.Op) []op.Outcome {
	t.Helper()
	out := n.Router().Do(t.Context(), ops)
	for i := range out {
		if out[i].Err != nil {
			t.Fatalf("%T: %v", ops[i], out[i].Err)
		}
	}
	return out
}

func save(t *testing.T, n *node.Node, path string, since op.Timestamp) backup.Info {
	t.Helper()
	i, err := saver(n).Save(t.Context(), path, since)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// restore restores files, or the chain in a target directory.
func restore(t *testing.T, n *node.Node, o backup.LoadOptions, paths ...string) (backup.Restored, error) {
	t.Helper()
	sources, err := target.Sources(t.Context(), paths, target.Selection{At: o.At})
	if err != nil {
		return backup.Restored{}, err
	}
	chain, err := archive.OpenChain(sources, "")
	if err != nil {
		return backup.Restored{}, err
	}
	defer chain.Close()
	return backup.Load(t.Context(), n, chain, o)
}

func load(t *testing.T, n *node.Node, paths ...string) {
	t.Helper()
	if _, err := restore(t, n, backup.LoadOptions{}, paths...); err != nil {
		t.Fatal(err)
	}
}

// content returns all rows of a node.
func content(t *testing.T, n *node.Node) (all []string) {
	t.Helper()
	now, err := n.Router().Now(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	for _, sp := range []op.Space{op.SpaceKey, op.SpaceSeq, op.SpaceIdem, op.SpaceLock} {
		for _, r := range export(t, n, sp, now) {
			if sp == op.SpaceLock { // Leave out the start times, because a restore starts new leases.
				s, err := locks.Decode(mvcc.Record{Type: r.Type, Value: r.Value})
				if err != nil {
					t.Fatal(err)
				}
				holds := s.Inline()
				r.Value = op.AppendLock(nil, &holds)
			}
			all = append(all, fmt.Sprintf("%d %q %q: rev %d type %d norev %v until %d %.100q (%d)", sp, r.Name.Key, r.Name.Sub, r.Rev, r.Type, r.NoRev, r.ExpireAt, r.Value, len(r.Value)))
		}
	}
	return all
}

// export reads a key space in small pages.
func export(t *testing.T, n *node.Node, sp op.Space, at op.Timestamp) (all []op.Row) {
	t.Helper()
	for o := (&op.Export{Space: sp, MaxBytes: 100}); ; {
		out := n.Router().ReadAt(t.Context(), at, []op.Op{o}, true)[0]
		rows, err := op.DecodeRows(out.Value)
		if out.Err != nil || out.Status != op.OK || err != nil {
			t.Fatal(out.Err, out.Status, err)
		}
		if all = append(all, rows...); len(rows) > 0 {
			o.After = rows[len(rows)-1].Name
		}
		if out.Next == nil {
			return all
		}
		o.From = *out.Next
	}
}

// same checks that a restore has kept all rows except the barriers of locks.
func same(t *testing.T, old, restored []string) {
	t.Helper()
	old = slices.DeleteFunc(slices.Clone(old), func(row string) bool { return strings.Contains(row, `\xffbarrier`) })
	if a, b := strings.Join(old, "\n"), strings.Join(restored, "\n"); a != b {
		t.Errorf("there was\n%s\nand it was restored as\n%s", a, b)
	}
}

func set(key, value string) *op.Set { return &op.Set{Key: []byte(key), Value: []byte(value)} }

// fill writes data of every type.
func fill(t *testing.T, n *node.Node) {
	t.Helper()
	for i := range 50 {
		do(t, n, set(fmt.Sprint("k", i), "first"), set(fmt.Sprint("k", i%9), "second"))
	}
	do(t, n,
		&op.Set{Key: []byte("brief"), Value: []byte("x"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 3_600_000}},
		&op.Set{Key: []byte("secret"), Value: []byte("x"), NoRev: true},
		set("large", strings.Repeat("0123456789", 30_000)),
		&op.HashSet{Key: []byte("hash"), Fields: []op.Field{{Name: []byte("f"), Value: []byte("v")}}, MaxBytes: 1000},
		set("gone", "x"), &op.Delete{Key: []byte("gone")},
		&op.LockAcquire{Name: []byte("held"), Owner: []byte("me"), TTLMilli: 60_000},
		&op.LockAcquire{Name: []byte("shared"), Owner: []byte("a"), TTLMilli: 60_000, Shared: true},
		&op.LockAcquire{Name: []byte("shared"), Owner: []byte("b"), TTLMilli: 60_000, Shared: true},
		&op.SeqNext{Name: []byte("plain"), Count: 5})
	for i := range 20 {
		do(t, n, &op.SeqNext{Name: []byte("orders"), Count: 1, Idem: fmt.Append(nil, "order-", i), IdemMilli: 3_600_000})
	}
}

// A full and an incremental backup restore into a cluster with different partitions.
func TestRestore(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		fill(t, old)
		if err := old.Meta().Change(t.Context(), "acl/me", func([]byte) ([]byte, error) { return []byte("rules"), nil }); err != nil {
			t.Fatal(err)
		}
		before := content(t, old)
		first := save(t, old, dir+"/1", 0)
		if int(first.Names) != len(before) {
			t.Errorf("%d names were saved of %d", first.Names, len(before))
		}
		do(t, old, set("k1", "third"), set("new", "x"), &op.Delete{Key: []byte("k2")}, &op.Delete{Key: []byte("brief")}, set("large", "small"),
			&op.Expire{Key: []byte("k3"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1000}}, &op.Expire{Key: []byte("k4"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 3_600_000}},
			&op.LockRelease{Name: []byte("held"), Owner: []byte("me")}, &op.LockAcquire{Name: []byte("later"), Owner: []byte("me"), TTLMilli: 60_000},
			&op.SeqNext{Name: []byte("orders"), Count: 1})
		time.Sleep(2 * time.Second) // k3 expires.
		second := save(t, old, dir+"/2", first.ID)
		if second.Names > 20 {
			t.Errorf("%d names are in a backup of a few changes", second.Names)
		}
		last, _ := old.Router().Now(t.Context(), 1)

		one, both := fresh(1), fresh(7)
		load(t, one, dir+"/1")
		same(t, before, content(t, one))
		load(t, both, dir+"/1", dir+"/2")
		same(t, content(t, old), content(t, both))
		if doc, _, err := both.Meta().Get(t.Context(), "acl/me"); err != nil || string(doc.Value) != "rules" {
			t.Errorf("the user is %q, %v", doc.Value, err)
		}

		// Tokens and timestamps keep increasing, locks keep their holders, and sequences continue.
		out := do(t, both, &op.LockAcquire{Name: []byte("held"), Owner: []byte("you"), TTLMilli: 1000}, &op.LockAcquire{Name: []byte("later"), Owner: []byte("you"), TTLMilli: 1000},
			&op.LockAcquire{Name: []byte("later"), Owner: []byte("me"), TTLMilli: 60_000},
			&op.SeqNext{Name: []byte("orders"), Count: 1, Idem: []byte("order-7"), IdemMilli: 1000}, &op.SeqNext{Name: []byte("orders"), Count: 1})
		if token := op.Timestamp(out[0].Int); !out[0].Done || token <= last {
			t.Errorf("the lock's next token is %d; %d was given out before", token, last)
		}
		if out[1].Done || !out[2].Done || out[2].Int >= int64(last) {
			t.Errorf("a held lock: %+v for another, %+v for its owner", out[1].Result, out[2].Result)
		}
		if out[3].Int != 8 || out[4].Int != 22 {
			t.Errorf("the numbers are %d for a key of before and %d then, want 8 and 22", out[3].Int, out[4].Int)
		}
		// A read before the restore reports collected history, not an empty store.
		if out := both.Router().ReadAt(t.Context(), first.ID, []op.Op{&op.Get{Key: []byte("k1")}}, true)[0]; out.Status != op.Collected {
			t.Errorf("a read of before the restore ends with %+v", out)
		}
	})
}

// Timestamps, and so fencing tokens, continue above the old cluster's even if the wall clock is an
// hour behind, and after a restart.
func TestTimestampsIncreaseAfterRestore(t *testing.T) {
	dir, path := disktest.Dir(t), t.TempDir()+"/1"
	onNodes(t, func(t *testing.T, old *node.Node, _ func(int) *node.Node) {
		do(t, old, set("k", "v"))
		save(t, old, path, 0)
		last, err := old.Router().Now(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		cfg := clustertest.Config(dir, 1)
		behind := clustertest.Clock()
		behind.Set(clustertest.Epoch - time.Hour)
		cfg.Clock = behind
		for _, when := range []string{"after the restore", "after a restart"} {
			n := clustertest.Open(t, cfg)
			if when == "after the restore" {
				load(t, n, path)
			}
			if now, err := n.Router().Now(t.Context(), 1); err != nil || now <= last {
				t.Errorf("%s it is %d, %v; it was %d before", when, now, err, last)
			}
			clustertest.Close(t, n)
		}
	})
}

// A restored cluster is above the old one's timestamps without being ahead of real time, so no key
// expires early.
func TestRestoreKeepsRealTime(t *testing.T) {
	path := t.TempDir() + "/1"
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		do(t, old, set("k", "v"))
		save(t, old, path, 0)
		n := fresh(1)
		last := clustertest.Now(t, old)
		load(t, n, path)
		now := clustertest.Now(t, n)
		if ahead := now.UnixMilli() - time.Now().Add(clustertest.Epoch).UnixMilli(); now <= last || ahead > 1 || ahead < -1 {
			t.Errorf("timestamp %d is %d ms ahead of real time; the old cluster was at %d", now, ahead, last)
		}
	})
}

// A lease does not expire during a restore that takes longer than its TTL.
func TestLeasesOutlastARestore(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		do(t, old, &op.LockAcquire{Name: []byte("held"), Owner: []byte("me"), TTLMilli: 1000})
		first := save(t, old, dir+"/1", 0)
		for i := range 20 { // More than one batch.
			do(t, old, set(fmt.Sprint("k", i), strings.Repeat("v", 300_000)))
		}
		save(t, old, dir+"/2", first.ID)
		n := fresh(1)
		slowly := func(backup.Progress) { time.Sleep(5 * time.Second) }
		if _, err := restore(t, n, backup.LoadOptions{Progress: slowly}, dir+"/1", dir+"/2"); err != nil {
			t.Fatal(err)
		}
		if out := do(t, n, &op.LockInfo{Name: []byte("held")})[0]; !out.Found {
			t.Error("the lock is free")
		}
	})
}

// A backup contains all of a transaction or none of it.
func TestBackupIsConsistent(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		c := coord.New(old.Router(), coord.DefaultOptions())
		stop := make(chan struct{})
		var working sync.WaitGroup
		moved := make([]int, 4)
		for i := range moved {
			working.Go(func() {
				for ; ; moved[i]++ {
					select {
					case <-stop:
						return
					default:
					}
					time.Sleep(time.Millisecond) // Let the bubble's time advance.
					from, to := fmt.Append(nil, "account", (i+moved[i])%8), fmt.Append(nil, "account", (i+3*moved[i]+1)%8)
					if _, _, err := c.Atomic(t.Context(), []op.Op{&op.Incr{Key: from, Delta: -1}, &op.Incr{Key: to, Delta: 1}}, nil); err != nil && !errors.Is(err, coord.ErrConflict) {
						t.Error(err)
						return
					}
				}
			})
		}
		for i := range 5 {
			time.Sleep(50 * time.Millisecond)
			save(t, old, fmt.Sprint(dir, "/", i), 0)
		}
		close(stop)
		working.Wait()
		clustertest.AwaitIdle(t, old)
		c.Close()
		if moved[0] < 10 {
			t.Errorf("only %d transactions ran meanwhile", moved[0])
		}
		for i := range 5 {
			n, sum := fresh(2), int64(0)
			load(t, n, fmt.Sprint(dir, "/", i))
			for a := range 8 {
				sum += do(t, n, &op.Incr{Key: fmt.Append(nil, "account", a)})[0].Int
			}
			if sum != 0 {
				t.Errorf("backup %d has a part of a transaction: the accounts have %d together", i, sum)
			}
		}
	})
}

// A key without history is backed up with the value that it has when the backup reads it.
func TestBackupOfKeysWithoutHistory(t *testing.T) {
	onNodes(t, func(t *testing.T, old *node.Node, _ func(int) *node.Node) {
		do(t, old, &op.Set{Key: []byte("k"), Value: []byte("1"), NoRev: true})
		at, _ := old.Router().Now(t.Context(), 1)
		do(t, old, &op.Set{Key: []byte("k"), Value: []byte("2"), NoRev: true})
		if rows := export(t, old, op.SpaceKey, at); len(rows) != 1 || string(rows[0].Value) != "2" {
			t.Errorf("%+v", rows)
		}
	})
}

// A user that was deleted between two backups is absent after restoring both.
func TestDeletedUsersAreNotRestored(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		entries, restored := old.Meta(), fresh(1)
		version, err := entries.Put(t.Context(), "acl/gone", []byte("rules"), 0)
		if err != nil {
			t.Fatal(err)
		}
		first := save(t, old, dir+"/1", 0)
		if err := entries.Delete(t.Context(), "acl/gone", version); err != nil {
			t.Fatal(err)
		}
		save(t, old, dir+"/2", first.ID)
		load(t, restored, dir+"/1", dir+"/2")
		if _, found, err := restored.Meta().Get(t.Context(), "acl/gone"); found || err != nil {
			t.Errorf("the user is there: %v, %v", found, err)
		}
	})
}

// An incremental backup is refused if its base is unknown or older than the history.
func TestBackupSinceTooLongAgo(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, _ func(int) *node.Node) {
		fill(t, old)
		first := save(t, old, dir+"/1", 0)
		if _, err := saver(old).Save(t.Context(), dir+"/2", first.ID+1); !errors.Is(err, backup.ErrFile) {
			t.Errorf("since none: %v", err)
		}
		if err := old.GC().History().Begin(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := saver(old).Save(t.Context(), dir+"/2", first.ID); !errors.Is(err, gc.ErrCollected) {
			t.Errorf("since what was collected: %v", err)
		}
		if _, err := saver(old).Save(t.Context(), dir+"/1", 0); !errors.Is(err, backup.ErrFile) {
			t.Errorf("over another: %v", err)
		}
		if files, _ := filepath.Glob(dir + "/*"); len(files) != 1 {
			t.Errorf("there are %v", files)
		}
		if all, err := saver(old).List(t.Context()); err != nil || len(all) != 1 || all[0] != first {
			t.Errorf("listed are %+v, %v; made was %+v", all, err, first)
		}
	})
}

// Truncated, modified and misordered files are rejected.
func TestDamagedBackups(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		do(t, old, set("a", "1"), set("b", "2"))
		first := save(t, old, dir+"/1", 0)
		do(t, old, set("a", "3"))
		second := save(t, old, dir+"/2", first.ID)
		save(t, old, dir+"/3", second.ID)
		n := fresh(1)
		refused := func(what string, paths ...string) {
			t.Helper()
			if _, err := restore(t, n, backup.LoadOptions{}, paths...); !errors.Is(err, backup.ErrFile) {
				t.Errorf("%s: %v", what, err)
			}
		}
		refused("without the first", dir+"/2")
		refused("with a gap", dir+"/1", dir+"/3")
		refused("the first twice", dir+"/1", dir+"/1")
		refused("none", dir+"/4")
		whole, err := os.ReadFile(dir + "/1")
		if err != nil {
			t.Fatal(err)
		}
		damaged := func(what string, b []byte) {
			t.Helper()
			if err := os.WriteFile(dir+"/damaged", b, 0o600); err != nil {
				t.Fatal(err)
			}
			refused(what, dir+"/damaged")
		}
		for at := range whole {
			if at%5 == 0 {
				damaged(fmt.Sprint("cut at ", at), whole[:at])
			}
			b := bytes.Clone(whole)
			b[at] ^= 4
			damaged(fmt.Sprint("changed at ", at), b)
		}
	})
}

// If two nodes back up to one path on a shared disk, one succeeds and the other is refused.
func TestTwoNodesOneFile(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		nodes := [2]*node.Node{old, fresh(1)}
		for i, n := range nodes {
			for at := range 20 { // More than one batch.
				do(t, n, set(fmt.Sprint("k", at), strings.Repeat(fmt.Sprint(i), 300_000)))
			}
		}
		var made [2]backup.Info
		var failed [2]error
		var working sync.WaitGroup
		for i, n := range nodes {
			working.Go(func() { made[i], failed[i] = saver(n).Save(t.Context(), dir+"/1", 0) })
		}
		working.Wait()
		if (failed[0] == nil) == (failed[1] == nil) || !errors.Is(errors.Join(failed[:]...), backup.ErrFile) {
			t.Fatalf("they ended with %v and %v", failed[0], failed[1])
		}
		winner := 0
		if failed[0] != nil {
			winner = 1
		}
		restored := fresh(1)
		load(t, restored, dir+"/1")
		same(t, content(t, nodes[winner]), content(t, restored))
		if files, _ := filepath.Glob(dir + "/*"); len(files) != 1 {
			t.Errorf("there are %v", files)
		}
	})
}

// The largest value under the longest key is restored over an earlier one, although one log entry
// cannot replace it.
func TestRestoreReplacesLargestValue(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		key := strings.Repeat("k", 8192)
		do(t, old, set(key, strings.Repeat("1", 4<<20)))
		first := save(t, old, dir+"/1", 0)
		do(t, old, &op.Delete{Key: []byte(key)}, set(key, strings.Repeat("2", 4<<20)))
		save(t, old, dir+"/2", first.ID)
		restored := fresh(1)
		load(t, restored, dir+"/1", dir+"/2")
		same(t, content(t, old), content(t, restored))
	})
}

func TestOpenExplainsWrongFiles(t *testing.T) {
	dir := t.TempDir()
	paths := map[string]string{"directory": dir}
	for want, content := range map[string]string{"gzip": "\x1f\x8b\x08", "newer": "kahuna backup 4\n", "not a Kahuna backup": "hello"} {
		paths[want] = fmt.Sprintf("%s/%d", dir, len(paths))
		if err := os.WriteFile(paths[want], []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for want, path := range paths {
		if _, err := restore(t, nil, backup.LoadOptions{}, path); !errors.Is(err, backup.ErrFile) || !strings.Contains(err.Error(), want) {
			t.Errorf("restore returned %v, want an error that mentions %q", err, want)
		}
	}
}
