package lessor_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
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
	"kahuna/internal/cluster/lessor"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/txn/coord"
)

func TestRevocationReleasesOnlyWhatIsAttached(t *testing.T) {
	for _, partitions := range []int{1, 4} {
		run(t, 1, partitions, func(t *testing.T, w *world) {
			id, other := w.grant(time.Hour, 0), w.grant(time.Hour, 0)
			w.attachKeys(id, 7)
			w.Do(0, clustertest.Set("k0", "detached"), &op.Delete{Key: []byte("k1")},
				&op.Set{Key: []byte("k2"), Expiry: op.Expiry{Mode: op.ExpiryKeep}}, &op.AppendTo{Key: []byte("k3"), MaxBytes: 9},
				&op.Expire{Key: []byte("k4"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1e6}})
			w.write(keyOps(other, "k5"))
			for _, name := range []string{"held", "again", "extended", "broken"} {
				w.write(lockOps(id, name, "o"))
			}
			for i := range 20 { // These holders get records of their own.
				w.write(lockOps(id, "many", strings.Repeat("o", 500+i)))
				w.write(lockOps(id, "broken", strings.Repeat("o", 500+i)))
			}
			w.Do(0, &op.LockAcquire{Name: []byte("again"), Owner: []byte("o"), TTLMilli: 1e6, Shared: true},
				&op.LockExtend{Name: []byte("extended"), Owner: []byte("o"), TTLMilli: 1e6}, &op.LockBreak{Name: []byte("broken"), AnyOwner: true})
			w.revoke(id, 4+1+20)
			w.expect(2, 2)
			if results, done, _ := w.lessor().Write(t.Context(), keyOps(id, "late")); done || results[0].Status != op.LeaseEnded {
				t.Errorf("attaching to a revoked lease: %+v", results)
			}
			w.revoke(other, 1)
			w.expect(1, 2)
			w.expectNoLeases()
		})
	}
}

func TestLargeRevocationIsOneCommitDespiteAHotKey(t *testing.T) {
	longtest.SkipIfShort(t)
	names := 2500
	if !longtest.Quick() {
		names = 10_000
	}
	run(t, 1, 4, func(t *testing.T, w *world) {
		id := w.grant(time.Hour, 0)
		w.attachKeys(id, names)
		var writer sync.WaitGroup
		ctx, stop := context.WithCancel(t.Context())
		writer.Go(func() {
			for i := 1; ctx.Err() == nil; i++ {
				if i%200 == 0 {
					time.Sleep(time.Millisecond) // Virtual time does not advance while a goroutine runs.
				}
				w.Nodes[0].Router().Do(ctx, []op.Op{&op.Set{Key: []byte("k7"), Cond: op.IfAny, Expiry: op.Expiry{Mode: op.ExpiryKeep}}})
			}
		})
		w.revoke(id, int64(names))
		stop()
		writer.Wait()
		at := w.Do(0, &op.Version{Name: id.Name()})[0].TS
		for i := 0; i < names; i += 97 {
			if v := w.Do(0, &op.Version{Name: op.Key(fmt.Append(nil, "k", i))})[0]; v.Found || v.TS != at {
				t.Fatalf("key %d has the version %+v, want a deletion at %d", i, v, at)
			}
		}
		w.expect(0, 0)
		w.expectNoLeases()
	})
}

func TestAttachersRacingWithRevocation(t *testing.T) {
	run(t, 3, 4, func(t *testing.T, w *world) {
		id := w.grant(time.Hour, 0)
		var attached atomic.Int64
		var clients sync.WaitGroup
		some := make(chan struct{})
		for c := range 12 {
			clients.Go(func() {
				for i := 0; attachOnce(t, w, c, keyOps(id, fmt.Sprint(c, ".", i))); i++ {
					if attached.Add(1) == 60 {
						close(some)
					}
				}
			})
		}
		<-some
		out := w.lessor().Revoke(t.Context(), &op.LeaseSeal{ID: id})
		w.expect(0, 0)
		if clients.Wait(); out.Err != nil || out.Int != attached.Load() {
			t.Errorf("revoke: %+v, want %d names", out, attached.Load())
		}
		w.expect(0, 0)
		w.expectNoLeases()
	})
}

// attachOnce attaches directly or, for every second client, in a snapshot transaction.
func attachOnce(t *testing.T, w *world, client int, ops []op.Op) (done bool) {
	var err error
	if client%2 == 0 {
		_, done, err = w.lessors[client%3].Load().Write(t.Context(), ops)
	} else {
		_, err = w.coords[client%3].Run(t.Context(), &coord.Job{Run: func(tx coord.Doer) error {
			out := tx.Do(t.Context(), ops[:1])[0]
			if done = out.Done; done {
				out = tx.Do(t.Context(), ops[1:])[0]
			}
			return out.Err
		}})
	}
	if err != nil {
		t.Error(err)
	}
	return done && err == nil
}

func TestTransactionsAndRenewalsDoNotConflict(t *testing.T) {
	run(t, 1, 4, func(t *testing.T, w *world) {
		id := w.grant(time.Hour, 0)
		step := func(fn func(d coord.Doer) error) *coord.Tx {
			tx, err := w.coords[0].Begin(t.Context(), coord.BeginOptions{})
			w.must(err)
			w.must(tx.Step(t.Context(), fn))
			return tx
		}
		attach := func(key string) *coord.Tx {
			return step(func(d coord.Doer) error { return d.Do(t.Context(), keyOps(id, key))[1].Err })
		}
		a, b := attach("a"), attach("b")
		revoking := step(func(d coord.Doer) error { _, err := lessor.RevokeIn(t.Context(), d, id, op.EndRevoke); return err })
		w.write(keyOps(id, "c"))
		for range 10 {
			w.Do(0, &op.LeaseRenew{ID: id})
		}
		for _, tx := range []*coord.Tx{a, b} {
			_, err := tx.Commit(t.Context())
			w.must(err)
		}
		if _, err := revoking.Commit(t.Context()); !errors.Is(err, coord.ErrConflict) {
			t.Errorf("a revocation that missed three keys: %v", err)
		}
		snap := w.Nodes[0].Store().Snapshot()
		defer snap.Close()
		lo, hi := storage.Bounds(storage.KindHistory, op.SpaceLease, op.Position{}, op.Position{})
		w.must(snap.Scan(lo, hi, false, true, func(_, _ []byte) (bool, error) { return false, errors.New("a renewal has left history") }))
		w.revoke(id, 3)
	})
}

func TestLeaseKeepsItsTimeThroughSplitsMergesAndRestarts(t *testing.T) {
	longtest.SkipIfShort(t)
	run(t, 3, 1, func(t *testing.T, w *world) {
		const ttl = 40 * time.Second
		began := time.Now()
		id := w.grant(ttl, 0)
		w.attachKeys(id, 20)
		w.write(lockOps(id, "l", "o"))
		time.Sleep(10 * time.Second)
		child := w.Split(0, 1, &op.Position{Slot: id.Name().Slot()})
		time.Sleep(5 * time.Second)
		w.Merge(0, 1, child)
		stopped := time.Now()
		for i := range w.Nodes {
			w.stopLessor(i)
			w.Stop(i)
		}
		time.Sleep(time.Minute)
		began = began.Add(time.Since(stopped))
		for i := range w.Nodes {
			w.Open(i)
			w.startLessor(i)
		}
		time.Sleep(ttl - 200*time.Millisecond - time.Since(began))
		w.expect(20, 1)
		time.Sleep(10 * time.Second)
		w.expect(0, 0)
		w.expectNoLeases()
	})
}

func TestLeaderFinishesAnAbandonedRevocation(t *testing.T) {
	run(t, 1, 4, func(t *testing.T, w *world) {
		id := w.grant(time.Hour, 0)
		w.attachKeys(id, 20)
		w.idle.Store(true)
		w.Do(0, &op.LeaseSeal{ID: id})
		w.Do(0, &op.Prepare{Ops: []op.Op{&op.LeaseRelease{ID: id, Name: op.Key([]byte("k1"))}},
			Txn: clustertest.Now(t, w.Nodes[0]), Primary: id.Name()})
		if time.Sleep(time.Second); w.Do(0, &op.LeaseRenew{ID: id})[0].Done {
			t.Error("a sealed lease was renewed")
		}
		w.expect(20, 0)
		w.idle.Store(false)
		time.Sleep(5 * time.Second)
		w.expect(0, 0)
	})
}

// The coordinator of a write with IFHELD and LEASE fails, and leaves a read intent on the lease.
func TestAbandonedAttachmentDoesNotProlongALease(t *testing.T) {
	run(t, 1, 1, func(t *testing.T, w *world) {
		id := w.grant(3*time.Second, 0)
		w.write(keyOps(id, "k"))
		attach := op.Multi{Ops: keyOps(id, "other")[:1]}
		w.Do(0, &op.Prepare{Multi: attach, Txn: clustertest.Now(t, w.Nodes[0]), Primary: op.Lock([]byte("l"))})
		time.Sleep(4500 * time.Millisecond)
		w.expect(0, 0)
	})
}

func TestStaleAttachmentsArePruned(t *testing.T) {
	run(t, 1, 2, func(t *testing.T, w *world) {
		id := w.grant(time.Hour, 0)
		w.write(keyOps(id, "stays"))
		for i := range 400 {
			key := fmt.Sprint("k", i)
			w.write(keyOps(id, key))
			w.Do(0, &op.Delete{Key: []byte(key)})
		}
		time.Sleep(time.Second)
		list, err := lessor.ReadPage(t.Context(), w.Nodes[0].Router(), id, nil, 1000)
		if err != nil || len(list.Attached) != 1 || len(list.Stale) > 256 {
			t.Errorf("%d attached and %d stale names, %v", len(list.Attached), len(list.Stale), err)
		}
		w.revoke(id, 1)
		w.expectNoLeases()
	})
}

func TestLimitOfNames(t *testing.T) {
	longtest.SkipIfShort(t)
	run(t, 1, 1, func(t *testing.T, w *world) {
		w.idle.Store(true)
		id := w.grant(time.Hour, 0)
		w.attachKeys(id, op.LeaseNamesMax)
		w.write(keyOps(id, "k1"))
		if results, done, _ := w.lessor().Write(t.Context(), keyOps(id, "more")); done || results[0].Status != op.LeaseFull {
			t.Fatalf("one name too many: %+v", results)
		}
		w.Do(0, &op.Delete{Key: []byte("k1")})
		w.must(w.lessor().Prune(t.Context(), id))
		w.write(keyOps(id, "more"))
	})
}

func TestConnectionLease(t *testing.T) {
	run(t, 1, 2, func(t *testing.T, w *world) {
		const ttl = 3 * time.Second
		bind := func(conn *lessor.Connection, key string) {
			id := w.grant(ttl, lessor.SlackMilli(ttl.Milliseconds()))
			w.must(w.lessor().Bind(conn, id, ttl.Milliseconds()))
			w.write(keyOps(id, key))
		}
		var closed, lost lessor.Connection
		bind(&closed, "a")
		bind(&lost, "b")
		time.Sleep(5*ttl + 500*time.Millisecond)
		w.lessor().Unbind(&closed)
		time.Sleep(ttl - 10*time.Millisecond)
		w.expect(2, 0)
		time.Sleep(100 * time.Millisecond)
		w.expect(1, 0)
		w.stopLessor(0) // as if the connection's node had failed
		w.startLessor(0)
		time.Sleep(ttl - 10*time.Millisecond)
		w.expect(1, 0)
		time.Sleep(ttl/3 + 100*time.Millisecond)
		w.expect(0, 0)
	})
}

func TestConnectionLeaseSurvivesTheLeader(t *testing.T) {
	run(t, 3, 1, func(t *testing.T, w *world) {
		w.Wait(func() error { return w.Nodes[0].Operator().Lead(t.Context(), 1, w.Nodes[1].Stats().NodeID) })
		id := w.grant(time.Second, lessor.SlackMilli(1000))
		w.must(w.lessor().Bind(new(lessor.Connection), id, 1000))
		w.write(keyOps(id, "k"))
		leader := max(w.AwaitLeader(1), 1)
		w.stopLessor(leader)
		w.Stop(leader)
		time.Sleep(10 * time.Second)
		w.expect(1, 0)
	})
}

func TestWaitersLearnOfTheEnd(t *testing.T) {
	run(t, 3, 1, func(t *testing.T, w *world) {
		for _, lost := range []bool{false, true} {
			id := w.grant(time.Hour, 0)
			ended, stop := w.lessors[(w.AwaitLeader(1)+1)%3].Load().Watch(id)
			defer stop()
			w.write([]op.Op{&op.LeaseAttach{ID: id, Name: op.Holder([]byte("l"), []byte("o")), Waits: true}})
			if time.Sleep(2 * time.Second); ended.Err() != nil {
				t.Fatal("the wait ended before the lease")
			}
			w.idle.Store(lost)
			w.revoke(id, 0)
			if time.Sleep(100 * time.Millisecond); (ended.Err() == nil) != lost {
				t.Errorf("announcement lost %v, but the wait has the error %v", lost, ended.Err())
			}
			if time.Sleep(10 * time.Second); ended.Err() == nil {
				t.Error("the wait outlasts the lease")
			}
		}
	})
}

func TestFencedWrite(t *testing.T) {
	run(t, 1, 4, func(t *testing.T, w *world) {
		acquire := &op.LockAcquire{Name: []byte("l"), Owner: []byte("o"), TTLMilli: 1000}
		token := op.Timestamp(w.Do(0, acquire)[0].Int)
		write := func(token op.Timestamp, key int) bool {
			_, done, err := w.lessor().Write(t.Context(), []op.Op{&op.LockHeld{Name: acquire.Name, Token: token}, clustertest.Set(fmt.Sprint(key), "")})
			w.must(err)
			return done
		}
		for key := range 8 {
			if write(token+1, 10+key) || !write(token, key) {
				t.Errorf("key %d: only the token of the hold may write", key)
			}
		}
		// An intent keeps the leader from expiring the hold on time.
		txn := clustertest.Now(t, w.Nodes[0])
		w.Do(0, &op.Prepare{Ops: []op.Op{&op.LockInfo{Name: acquire.Name}}, Txn: txn, Primary: op.Key([]byte("p"))})
		time.Sleep(1100 * time.Millisecond)
		w.Do(0, &op.Resolve{Txn: txn, Names: []op.Name{op.Lock(acquire.Name)}})
		if write(token, 20) {
			t.Error("a hold that has run out could write")
		}
		w.expect(8, 1)
	})
}

func TestRestore(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		old, w := open(t, filepath.Join(dir, "old"), 1, 4), open(t, filepath.Join(dir, "new"), 1, 2)
		id, gone := old.grant(time.Minute, 0), old.grant(time.Minute, 0)
		old.attachKeys(id, 20)
		old.write(keyOps(gone, "gone"))
		for i := range 20 {
			old.write(lockOps(id, "many", strings.Repeat("o", 500+i)))
		}
		saver := backup.NewSaver(backup.Options{Node: old.Nodes[0], NodeName: "n1", Logger: zerolog.Nop()})
		paths := []string{filepath.Join(dir, "full"), filepath.Join(dir, "incremental")}
		full, err := saver.Save(t.Context(), paths[0], 0)
		w.must(err)
		old.revoke(gone, 1)
		old.write(lockOps(id, "later", "o"))
		old.Do(0, &op.LeaseRenew{ID: id, TTLMilli: 20_000})
		_, err = saver.Save(t.Context(), paths[1], full.ID)
		w.must(err)
		time.Sleep(10 * time.Second)
		sources, err := target.Sources(t.Context(), paths, target.Selection{})
		w.must(err)
		chain, err := archive.OpenChain(sources, "")
		w.must(err)
		_, err = backup.Load(t.Context(), w.Nodes[0], chain, backup.LoadOptions{})
		w.must(err)
		if fresh, _ := w.lessor().NewID(t.Context()); fresh <= gone {
			t.Errorf("the restored cluster has the lease ID %d, the old one had %d", fresh, gone)
		}
		time.Sleep(19 * time.Second)
		w.expect(20, 2)
		time.Sleep(2 * time.Second)
		w.expect(0, 0)
		w.expectNoLeases()
	})
}

// The writes of many leases to one name wait for each other on every node. None of them fails.
func TestContendedAttachments(t *testing.T) {
	run(t, 3, 4, func(t *testing.T, w *world) {
		const holders = 60
		var ids []op.LeaseID
		for range holders {
			ids = append(ids, w.grant(time.Hour, 0))
		}
		var clients sync.WaitGroup
		for c, id := range ids {
			clients.Go(func() {
				for _, ops := range [][]op.Op{keyOps(id, "hot"), lockOps(id, "shared", fmt.Sprint(c))} {
					if _, done, err := w.lessors[c%3].Load().Write(t.Context(), ops); err != nil || !done {
						t.Errorf("client %d: done %v, %v", c, done, err)
					}
				}
			})
		}
		clients.Wait()
		if got := w.Do(0, &op.Get{Key: []byte("hot")})[0].Rev; got != holders {
			t.Errorf("the key has revision %d, want %d", got, holders)
		}
		if got := len(w.Do(0, &op.LockInfo{Name: []byte("shared")})[0].Lock.Holds); got != holders {
			t.Errorf("the lock has %d holders, want %d", got, holders)
		}
	})
}
