package fsm

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"kahuna/internal/op"
)

func (r *replica) countOp(db op.DB, allowExpired bool) *op.CountDatabase {
	s := r.State()
	return &op.CountDatabase{Space: op.SpaceKey, From: s.From, To: s.To, DB: db, AllowExpired: allowExpired}
}

// compareCounts checks the counts at some timestamps against a scan.
func (r *replica) compareCounts(times []op.Timestamp) {
	r.t.Helper()
	for _, at := range times {
		for db := range op.DB(2) {
			got, want := r.readAsOf(at, r.countOp(db, true)), r.readAsOf(at, r.countOp(db, false))
			if got.Status != want.Status || got.Int != want.Int {
				r.t.Fatalf("database %d at %d has %d keys (%v), want %d (%v)", db, at, got.Int, got.Status, want.Int, want.Status)
			}
		}
	}
}

// A count at a timestamp ignores later writes and flushes, and those of other partitions and databases.
func TestCountAtATimestampMatchesAScan(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 31))
	r := filledReplica(t)
	var times []op.Timestamp
	play := func(all ...*replica) {
		for range 25 {
			key := op.DB(rnd.IntN(2)).Qualify(fmt.Append(nil, "k", rnd.IntN(8)))
			choices := []op.Op{set(string(key), "v"), &op.Delete{Key: key}, &op.ListPush{Key: key, Elements: [][]byte{make([]byte, 9000), key}}}
			o, now := choices[rnd.IntN(len(choices))], r.now+op.Timestamp(rnd.IntN(1<<op.CounterBits))
			for _, each := range all {
				each.now = now
				each.one(o)
			}
			if rnd.IntN(4) == 0 {
				times = append(times, r.now)
			}
		}
		for _, each := range all {
			each.compareCounts(times)
		}
	}
	play(r)
	r.buildChangeIndex(func() {})
	play(r)
	r.flushDatabase0()
	play(r)
	r.finishFlushes()
	play(r)
	r.split(2, op.Position{Slot: 8000}, three...)
	right := r.child(2)
	play(r, right)
	r.completeCounts()
	right.completeCounts()
	play(r, right)
	_, err := r.store.ChangeIndex().Trim(r.now)
	r.must(err)
	play(r, right)
}

func TestCountAtATimestampWaitsOnlyForEarlierIntents(t *testing.T) {
	r := filledReplica(t)
	r.buildChangeIndex(func() {})
	before, name := r.now, op.Key([]byte("k1"))
	r.one(&op.Prewrite{Txn: r.now, Primary: name, Writes: []op.Write{{Name: name, Deleted: true}}})
	if got := r.readAsOf(before, r.countOp(0, true)); got.Int != flushedKeys {
		t.Errorf("before the intent: %+v", got)
	}
	if got := r.readAsOf(r.now+1, r.countOp(0, true)); got.Status != op.Blocked {
		t.Errorf("after the intent: %+v", got)
	}
}

func TestCountAtATimestampReadsNoUnchangedKeys(t *testing.T) {
	r := filledReplica(t)
	r.buildChangeIndex(func() {})
	r.now = r.now.Add(2)
	if got, rows := r.readCounted(r.countOp(0, true)); got.Int != flushedKeys || rows > 4 {
		t.Errorf("counted %d keys in %d rows", got.Int, rows)
	}
}
