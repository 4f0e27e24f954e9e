package daemon

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/app/config"
)

// Each watch that the shared connection of a pool cannot take gets a connection of its own.
func TestWatchesBeyondTheLimitOfAConnection(t *testing.T) {
	const limit, beyond, writes = 4, 3, 5
	cfg := config.Default()
	cfg.Commands.FeedWatches = limit
	simulate(t, cfg, 1, func(s *simulated) {
		c := s.dial(0)
		defer c.Close()
		dial := func(context.Context, string, string) (net.Conn, error) { return s.dial(0).Conn, nil }
		pool := client.NewPool(client.Options{Addrs: []string{"node"}, Dial: dial})
		var running sync.WaitGroup
		defer running.Wait()
		defer pool.Close()
		var commits atomic.Int64
		for range limit + beyond {
			running.Go(func() {
				for _, err := range pool.Watch(s.t.Context(), "key", 0) {
					if err == nil {
						commits.Add(1)
					}
				}
			})
		}
		time.Sleep(time.Minute)
		list := c.do("CLIENT LIST").Text
		if strings.Count(list, " kwatch="+strconv.Itoa(limit)+"\n") != 1 || strings.Count(list, " kwatch=1\n") != beyond {
			s.t.Errorf("want one full connection and %d with one watch, got\n%s", beyond, list)
		}
		for range writes {
			c.do("INCR key")
			time.Sleep(time.Second)
		}
		if got := commits.Load(); got != (limit+beyond)*writes {
			s.t.Errorf("%d watches have reported %d commits of %d writes", limit+beyond, got, writes)
		}
	})
}
