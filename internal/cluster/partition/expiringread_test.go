package partition

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"kahuna/internal/guard"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// expiryRig is a replica on which the key "session" has an expiry time and the key "flag" has none.
type expiryRig struct {
	*Replica
	t      *testing.T
	oracle counterClock
	expiry op.Timestamp
	// stale, unless it is 0, is returned for every timestamp request, as a deposed oracle might.
	stale op.Timestamp
	// local, unless it is 0, is returned by the fast path.
	local op.Timestamp
	// confirming runs once during the next confirmation, after the read has got its timestamp.
	confirming    func()
	confirmations int
	gate          chan struct{} // see gated
}

func (w *expiryRig) Next(ctx context.Context, n int) (op.Timestamp, error) {
	if w.stale != 0 {
		return w.stale, nil
	}
	return w.oracle.Next(ctx, n)
}

func (w *expiryRig) NextForEntry(ctx context.Context, n int, _ *guard.Notice) (op.Timestamp, guard.Answers, error) {
	first, err := w.Next(ctx, n)
	return first, nil, err
}

type rigHost struct {
	Nop
	w *expiryRig
}

func (h rigHost) LocalTimestamps(LeaderEpoch, int) (op.Timestamp, bool) {
	return h.w.local, h.w.local != 0
}

type rigGroups struct {
	Groups
	w *expiryRig
}

func (g rigGroups) Open(cfg raftgroup.GroupConfig) (Group, error) {
	group, err := g.Groups.Open(cfg)
	return rigGroup{group, g.w}, err
}

type rigGroup struct {
	Group
	w *expiryRig
}

func (g rigGroup) ReadIndexWith(ctx context.Context, voter string, term uint64) error {
	g.w.confirmations++
	if f := g.w.confirming; f != nil {
		g.w.confirming = nil
		synctest.Wait()
		f()
	}
	return g.Group.ReadIndexWith(ctx, voter, term)
}

func withExpiringKey(t *testing.T, test func(w *expiryRig)) {
	t.Helper()
	w := &expiryRig{}
	onReplicaOf(t, func(cfg *Config) {
		cfg.Timestamps, cfg.Host, cfg.Groups = w, rigHost{w: w}, rigGroups{gated{cfg.Groups, &w.gate}, w}
	}, func(t *testing.T, r *Replica) {
		w.Replica, w.t = r, t
		r.awaitLead(t)
		w.write(&op.Set{Key: []byte("session"), Value: []byte("live"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1000}})
		w.write(setTo("flag", "old")[0])
		w.expiry = w.get("session")[0].ExpireAt
		synctest.Wait()
		w.confirmations = 0
		test(w)
	})
}

func (w *expiryRig) write(o op.Op) op.Result {
	w.t.Helper()
	results, err := w.Write(w.t.Context(), fsm.RequestBatch{o})
	if err != nil || results[0].Status != op.OK {
		w.t.Fatalf("%T: %+v, %v", o, results, err)
	}
	return results[0]
}

func getsOf(keys ...string) (ops []op.Op) {
	for _, key := range keys {
		ops = append(ops, &op.Get{Key: []byte(key)})
	}
	return ops
}

func (w *expiryRig) get(keys ...string) []op.Result {
	w.t.Helper()
	results, err := w.Read(w.t.Context(), mvcc.Latest, getsOf(keys...))
	if err != nil {
		w.t.Fatal(err)
	}
	return results
}

// expire moves the oracle past the expiry time of "session", and returns a timestamp.
func (w *expiryRig) expire() op.Timestamp {
	return op.Timestamp(w.oracle.last.Add(uint64(w.expiry)))
}

func TestReadOfALiveKeyConfirmsOnce(t *testing.T) {
	withExpiringKey(t, func(w *expiryRig) {
		before := w.oracle.last.Load()
		w.confirming = func() {
			if asked := w.oracle.last.Load() - before; asked != 1 {
				t.Errorf("%d timestamps were requested during the confirmation, want 1", asked)
			}
		}
		if got := w.get("session"); !got[0].Found || w.confirmations != 1 {
			t.Errorf("got %+v after %d confirmations", got, w.confirmations)
		}
	})
}

func TestOnlyExpiringKeysNeedTheOracle(t *testing.T) {
	withExpiringKey(t, func(w *expiryRig) {
		before := w.oracle.last.Load()
		w.get("flag", "missing")
		synctest.Wait()
		if asked := w.oracle.last.Load() - before; asked != 0 {
			t.Errorf("a plain read requested %d timestamps", asked)
		}
		w.oracle.down.Store(true)
		if _, err := w.Read(w.t.Context(), mvcc.Latest, getsOf("session")); !errors.Is(err, ErrNoTimestamp) {
			t.Errorf("without the oracle, the read of an expiring key ends with %v", err)
		}
	})
}

// Once a reader anywhere has seen the key expire, no later read finds it. The negative control
// shows that this depends on a fresh timestamp, because the log has no trace of that reader.
func TestExpiredKeyStaysExpired(t *testing.T) {
	for _, control := range []bool{false, true} {
		withExpiringKey(t, func(w *expiryRig) {
			if seen := w.valueAt(w.t, w.expire(), "session"); seen != "" {
				t.Fatalf("the first reader sees %q", seen)
			}
			if control {
				w.stale = w.expiry - 1
			}
			if found := w.get("session")[0].Found; found != control {
				t.Errorf("with a stale timestamp: %t, the key is found: %t", control, found)
			}
		})
	}
}

// After the read has got its timestamp, the key expires, and a transaction that depends on that sets
// the flag. The read must not return both the key and the new flag.
func TestTransactionCommitsDuringAnExpiringRead(t *testing.T) {
	flag := op.Key([]byte("flag"))
	impossible := func(results []op.Result) bool { return results[0].Found && string(results[1].Value) == "new" }
	for _, fastPath := range []bool{false, true} {
		withExpiringKey(t, func(w *expiryRig) {
			if fastPath {
				w.local = w.expiry - 1
			}
			w.confirming = func() {
				w.local = 0
				id := w.expire()
				w.write(&op.Prepare{Ops: setTo("flag", "new"), Txn: id, Primary: op.Key([]byte("other"))})
				if got := w.get("session", "flag"); got[1].Status != op.Blocked {
					t.Errorf("a read of the intent returns %+v", got[1])
				}
				w.write(&op.Resolve{Txn: id, Names: []op.Name{flag}, Committed: true, At: w.expire()})
				synctest.Wait()
			}
			if got := w.get("session", "flag"); impossible(got) {
				t.Errorf("with the fast path: %t, the read returns %+v", fastPath, got)
			}
			// The negative control is the state as the read's own timestamp would judge it.
			if got, expiry, ok := w.machine.ReadCached(getsOf("session", "flag"), nil); !ok || expiry != w.expiry || !impossible(got) {
				t.Errorf("the unchecked read returns %+v until %d, %t", got, expiry, ok)
			}
		})
	}
}

// A write in flight renews the key, with a timestamp below the old expiry time. A read whose timestamp
// is above that time must not report the key as expired.
func TestExpiringReadWaitsForARenewalInFlight(t *testing.T) {
	withExpiringKey(t, func(w *expiryRig) {
		w.gate = make(chan struct{})
		if _, err := w.Submit(setTo("session", "renewed")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		w.expire()
		read := make(chan op.Result, 1)
		go func() { read <- w.get("session")[0] }()
		synctest.Wait()
		close(w.gate)
		if got := <-read; string(got.Value) != "renewed" {
			t.Errorf("got %+v", got)
		}
	})
}

// A new oracle does not revoke the fast path of a partition that has been split.
func TestFastPathTimestampEndsWithItsEpoch(t *testing.T) {
	for _, split := range []bool{true, false} {
		withExpiringKey(t, func(w *expiryRig) {
			w.local = w.expiry - 1
			w.confirming = func() {
				w.local = 0
				if split {
					w.write(&op.Split{Child: 2, At: op.Position{Slot: op.Slot([]byte("session")) + 1}, Epoch: w.machine.Epoch()})
				}
				w.expire()
			}
			if got := w.get("session")[0]; got.Status != op.OK || got.Found == split {
				t.Errorf("with a split: %t, got %+v", split, got)
			}
		})
	}
}

// Writes and snapshots take a key to be gone from its expiry time on, so a read must agree at that very timestamp.
func TestKeyIsGoneAtItsExpiryTime(t *testing.T) {
	withExpiringKey(t, func(w *expiryRig) {
		for _, now := range []op.Timestamp{w.expiry - 1, w.expiry} {
			w.stale = now
			if found := w.get("session")[0].Found; found != (now < w.expiry) {
				w.t.Errorf("found: %v, %d timestamps before the expiry", found, w.expiry-now)
			}
		}
	})
}
