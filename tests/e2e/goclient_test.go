package e2e

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	kahuna "kahuna/client"
)

// TestGoClientFailover kills the node that a Pool uses while it holds a lock, leads an election,
// watches a key and runs transactions.
func TestGoClientFailover(t *testing.T) {
	t.Parallel()
	const workers, rounds, ttl = 3, 6, time.Minute
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	k := startTrio(t, ctx)
	pool := kahuna.NewPool(kahuna.Options{Addrs: []string{k.servers[0].Listen, k.servers[1].Listen, k.servers[2].Listen}})
	defer pool.Close()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	hold, err := pool.Mutex("guard", ttl).Lock(ctx)
	must(err)
	election := pool.Election("leader", ttl)
	term, err := election.Campaign(ctx, "first")
	must(err)
	since, err := pool.Timestamp(ctx)
	must(err)

	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	elected := make(chan error, 1)
	running.Go(func() {
		next, err := election.Campaign(ctx, "second")
		if err == nil && next.Token() <= term.Token() {
			err = fmt.Errorf("the second term has token %d, the first %d", next.Token(), term.Token())
		}
		elected <- err
	})
	for range workers {
		running.Go(func() {
			for range rounds {
				if err := countFenced(ctx, pool, hold); err != nil {
					t.Error(err)
					cancel()
				}
			}
		})
	}
	seen := 0
	for commit, err := range pool.Watch(ctx, "count", since) {
		must(err)
		if seen++; commit.Changes[0].Value != strconv.Itoa(seen) {
			t.Fatalf("change %d is %+v", seen, commit)
		}
		if seen == workers {
			k.servers[0].Kill()
		}
		if seen == workers*rounds {
			break
		}
	}

	must(errors.Join(hold.Context().Err(), term.Context().Err()))
	if leader, err := election.Leader(ctx); err != nil || leader.Value != "first" {
		t.Errorf("the leader is %+v, %v", leader, err)
	}
	for term.Resign(ctx) != nil { // a release gives up after two seconds
		must(ctx.Err())
	}
	must(<-elected)
	if err := term.Proclaim(ctx, "stale"); !errors.Is(err, kahuna.ErrLost) {
		t.Errorf("Proclaim after Resign: %v", err)
	}
	running.Wait()
	if count, err := pool.Get(ctx, "count"); err != nil || count.Value != strconv.Itoa(workers*rounds) {
		t.Errorf("the count is %+v, %v; want %d", count, err, workers*rounds)
	}
}

// countFenced increments a key in a transaction, while hold lasts.
func countFenced(ctx context.Context, pool *kahuna.Pool, hold *kahuna.Hold) error {
	return pool.Txn(ctx, func(tx *kahuna.Tx) error {
		n, err := tx.Do(ctx, "INCR", "count")
		if err == nil {
			_, err = tx.Set(ctx, "copy", fmt.Sprint(n.Int), kahuna.IfHeld("guard", hold.Token()))
		}
		return err
	})
}
