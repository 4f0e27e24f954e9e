package release

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"kahuna/client"
)

// startWatches watches keys through a pool. check changes all keys, and waits until each watch has had every revision once.
func startWatches(t *testing.T, nodes []*member) (check func(through *member), stop func()) {
	var o client.Options
	for _, m := range nodes {
		o.Addrs = append(o.Addrs, m.client)
	}
	pool := client.NewPool(o)
	ctx, cancel := context.WithCancel(t.Context())
	since, err := pool.Timestamp(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	var revisions [20]atomic.Int64
	write := []string{"MSET"}
	for i := range revisions {
		key := fmt.Sprint("watched/", i, "/")
		write = append(write, key, "v")
		running.Go(func() {
			for commit, err := range pool.Watch(ctx, key, since) {
				if ctx.Err() != nil {
					return
				}
				if want := revisions[i].Add(1); err != nil || commit.Changes[0].Revision != want {
					t.Errorf("the watch of %s got %v and the error %v, want revision %d", key, commit, err, want)
				}
			}
		})
	}
	check = func(through *member) {
		through.await("OK", write...)
		await(t, func() error {
			kv, err := pool.Get(ctx, write[1])
			for i := range revisions {
				if got := revisions[i].Load(); err == nil && got != kv.Revision {
					return fmt.Errorf("watch %d is at revision %d of %d", i, got, kv.Revision)
				}
			}
			return err
		})
	}
	return check, func() {
		cancel()
		running.Wait()
		pool.Close()
	}
}
