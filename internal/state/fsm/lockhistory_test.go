package fsm

import (
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
)

// lockHistoryOf reads all pages of a lock's history as "owner token-release".
func (r *replica) lockHistoryOf(name []byte, limit uint32) (holds []string, pages int) {
	snap := r.store.Snapshot()
	defer snap.Close()
	for at := r.now; at != 0; pages++ {
		res, err := r.Read(snap, at, &op.LockHistory{Name: name, Limit: limit})
		if err != nil || res.Status != op.OK {
			r.t.Fatalf("status %d, error %v", res.Status, err)
		}
		for _, release := range res.Sub {
			for _, h := range release.Lock.Holds {
				holds = append(holds, fmt.Sprintf("%s %d-%d", h.Owner, h.Token, release.TS))
			}
		}
		at = res.TS
	}
	return holds, pages
}

func TestLockHistory(t *testing.T) {
	r, name := newReplica(t, op.Position{}, op.Position{}), []byte("lock")
	tokens := map[string]int64{}
	var want []string
	acquire := func(owner string, shared bool) {
		tokens[owner] = r.one(&op.LockAcquire{Name: name, Owner: []byte(owner), TTLMilli: 1000, Shared: shared}).Int
	}
	release := func(owner string) {
		r.one(&op.LockRelease{Name: name, Owner: []byte(owner)})
		want = slices.Insert(want, 0, fmt.Sprintf("%s %d-%d", owner, tokens[owner], r.now))
	}
	acquire("a", false)
	renewals := make(RequestBatch, 500)
	for i := range renewals {
		renewals[i] = &op.LockExtend{Name: name, Owner: []byte("a"), TTLMilli: 1000}
	}
	for range 2 * lockHistoryWorkMax / len(renewals) {
		r.do(renewals)
	}
	release("a")
	acquire("long", true)
	acquire("short", true) // comes and goes within the hold of "long"
	release("short")
	acquire("long", true)
	release("long")
	acquire("a", false)
	release("a")
	acquire("current", false)

	if got, pages := r.lockHistoryOf(name, 100); !slices.Equal(got, want) || pages != 1 {
		t.Errorf("got %q in %d pages, want %q in one", got, pages, want)
	}
	if got, pages := r.lockHistoryOf(name, 1); !slices.Equal(got, want) || pages < len(want) {
		t.Errorf("with a limit of 1: got %q in %d pages, want %q", got, pages, want)
	}
	if got, _ := r.lockHistoryOf([]byte("never held"), 100); len(got) > 0 {
		t.Errorf("a lock that was never held has the history %q", got)
	}
}
