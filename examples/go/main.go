// Command go contains examples of package client: leader election, run-once cron, rate limiting,
// ordered IDs, inventory, service discovery and feature flags. Each example is one file.
//
//	go run ./examples/go NAME [ARGUMENT...]
package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"kahuna/client"
)

var examples = map[string]struct {
	arguments string
	count     int
	run       func(ctx context.Context, pool *client.Pool, args []string) error
}{
	"leader":   {"NAME MACHINE", 2, runLeader},
	"observe":  {"NAME", 1, runObserve},
	"cron":     {"NAME PERIOD MACHINE", 3, runCron},
	"rate":     {"NAME LIMIT SECONDS", 3, runRate},
	"order":    {"ORDER", 1, runOrder},
	"reserve":  {"ARTICLE N ORDER", 3, runReserve},
	"cancel":   {"ARTICLE ORDER", 2, runCancel},
	"register": {"SERVICE HOST:PORT", 2, runRegister},
	"discover": {"SERVICE", 1, runDiscover},
	"follow":   {"SERVICE", 1, runFollow},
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
	addrs := cmp.Or(os.Getenv("KAHUNA_ADDR"), "127.0.0.1:6379")
	// Without Spread, all processes with the same list of addresses would begin at its first node.
	pool := client.NewPool(client.Options{Addrs: strings.Split(addrs, ","), Spread: true})
	defer pool.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := e.run(ctx, pool, args); err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
