package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"kahuna/client"
)

// register keeps a service instance registered until ctx ends or its lease is lost. If the process
// dies, the server removes the entry when the lease expires.
func register(ctx context.Context, pool *client.Pool, service, address string) error {
	lease, err := pool.Grant(ctx, 10*time.Second)
	if err != nil {
		return err
	}
	defer lease.Revoke(ctx) // after an error it expires
	if _, err := pool.Set(ctx, "service/"+service+"/"+address, address, client.WithLease(lease.ID())); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return nil
	case <-lease.Context().Done():
		return context.Cause(lease.Context())
	}
}

// runRegister registers again after an outage.
func runRegister(ctx context.Context, pool *client.Pool, args []string) error {
	for {
		err := register(ctx, pool, args[0], args[1])
		if ctx.Err() != nil || !errors.Is(err, client.ErrLost) && !client.Unchanged(err) && !client.Uncertain(err) {
			return err
		}
		fmt.Fprintln(os.Stderr, "registering again:", err)
	}
}

// runDiscover prints the addresses of all instances, read from one snapshot. To follow them, pass
// the timestamp that List returns to Watch, as flags.go does.
func runDiscover(ctx context.Context, pool *client.Pool, args []string) error {
	instances, _, err := pool.List(ctx, "service/"+args[0]+"/")
	for _, instance := range instances {
		fmt.Println(instance.Value)
	}
	return err
}
