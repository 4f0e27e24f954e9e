package raftgroup

import (
	"bytes"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestRateLimitIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := newLimiter(1 << 20)
		began := time.Now()
		var reading sync.WaitGroup
		for range 4 {
			reading.Go(func() {
				_, _ = io.Copy(io.Discard, &limitedReader{bytes.NewReader(make([]byte, 2<<20)), limiter, t.Context()})
			})
		}
		reading.Wait()
		if took := time.Since(began); took < 7*time.Second || took > 8*time.Second {
			t.Errorf("8 MiB at 1 MiB/s took %v", took)
		}
	})
}

func TestSnapshotsAreRateLimited(t *testing.T) {
	const rate = 100 << 10
	for name, set := range map[string]func(c *cluster, leader *node){
		"sent":      func(_ *cluster, leader *node) { leader.host.mux.limiter = newLimiter(rate) },
		"installed": func(c *cluster, _ *node) { c.rate = rate },
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
				leader, stale := behind(c)
				for range 20 {
					leader.propose(strings.Repeat("x", 50<<10))
				}
				if err := leader.group.Compact(); err != nil {
					t.Fatal(err)
				}
				leader.propose("behind the marker")
				set(c, leader)
				began := time.Now()
				stale.start()
				c.caughtUp(leader, stale)
				if took := time.Since(began); took < 7*time.Second { // The last buffer is not delayed.
					t.Errorf("1,000 KiB at 100 KiB/s took %v", took)
				}
			})
		})
	}
}
