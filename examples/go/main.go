// Command go contains go-redis examples: leader election, run-once cron, rate limiting, ordered
// IDs, inventory, service discovery and feature flags. Each example is one self-contained file.
//
//	go run ./examples/go NAME [ARGUMENT...]
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"

	"github.com/redis/go-redis/v9"
)

var examples = map[string]struct {
	arguments string
	count     int
	run       func(ctx context.Context, rdb *redis.Client, args []string) error
}{
	"leader":   {"NAME MACHINE", 2, runLeader},
	"cron":     {"NAME PERIOD MACHINE", 3, runCron},
	"rate":     {"NAME LIMIT SECONDS", 3, runRate},
	"order":    {"ORDER", 1, runOrder},
	"reserve":  {"ARTICLE N ORDER", 3, runReserve},
	"cancel":   {"ARTICLE ORDER", 2, runCancel},
	"register": {"SERVICE HOST:PORT", 2, runRegister},
	"discover": {"SERVICE", 1, runDiscover},
	"flags":    {"NAME", 1, runFlags},
}

func main() {
	name, args := "", []string{}
	if len(os.Args) > 1 {
		name, args = os.Args[1], os.Args[2:]
	}
	e, ok := examples[name]
	if !ok || len(args) != e.count {
		for name, e := range examples {
			fmt.Fprintln(os.Stderr, "usage: go run ./examples/go", name, e.arguments)
		}
		os.Exit(64)
	}
	addr := os.Getenv("KAHUNA_ADDR")
	if addr == "" {
		addr = "127.0.0.1:6379"
	}
	rdb := redis.NewClient(&redis.Options{
		Addr:                  addr,
		MaxRetries:            -1,   // the examples retry only what is safe to retry
		ContextTimeoutEnabled: true, // lets a deadline interrupt a blocked command
	})
	defer rdb.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := e.run(ctx, rdb, args); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
