package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"kahuna/client"
)

func servicePrefix(service string) string { return "service/" + service + "/" }

// runRegister keeps an instance registered until it is interrupted. A lost lease cannot be renewed,
// so the instance then registers again with a new one.
func runRegister(ctx context.Context, pool *client.Pool, args []string) error {
	return repeat(ctx, func() error { return register(ctx, pool, args[0], args[1]) })
}

// register keeps a service instance registered until ctx ends or its lease is lost. If the process
// dies, the server removes the entry when the lease expires.
func register(ctx context.Context, pool *client.Pool, service, address string) error {
	lease, err := pool.Grant(ctx, 10*time.Second)
	if err != nil {
		return err
	}
	defer lease.Revoke(ctx) // after an error it expires
	if _, err := pool.Set(ctx, servicePrefix(service)+address, address, client.WithLease(lease.ID())); err != nil {
		return err
	}
	fmt.Println("registered with lease", lease.ID())
	select {
	case <-ctx.Done():
		return nil
	case <-lease.Context().Done():
		return context.Cause(lease.Context())
	}
}

// runDiscover prints the addresses of all instances, read from one snapshot.
func runDiscover(ctx context.Context, pool *client.Pool, args []string) error {
	instances, _, err := pool.List(ctx, servicePrefix(args[0]))
	for _, instance := range instances {
		fmt.Println(instance.Value)
	}
	return err
}

// runFollow prints the addresses of all instances after each change, until it is interrupted.
func runFollow(ctx context.Context, pool *client.Pool, args []string) error {
	show := func(addresses []string) { fmt.Println(addresses) }
	return repeat(ctx, func() error { return follow(ctx, pool, args[0], show) })
}

// follow calls update with the addresses of all instances, at first and after each change. The watch
// starts at the timestamp of the list, so it misses no change. If it falls behind the retained history,
// follow returns ErrCollected, and the caller must start over.
func follow(ctx context.Context, pool *client.Pool, service string, update func(addresses []string)) error {
	instances, at, err := pool.List(ctx, servicePrefix(service))
	if err != nil {
		return err
	}
	addresses := map[string]string{} // by key
	for _, instance := range instances {
		addresses[instance.Key] = instance.Value
	}
	update(slices.Sorted(maps.Values(addresses)))
	for commit, err := range pool.Watch(ctx, servicePrefix(service), at) {
		if err != nil {
			return err
		}
		for _, change := range commit.Changes {
			if change.Deleted {
				delete(addresses, change.Key)
			} else {
				addresses[change.Key] = change.Value
			}
		}
		update(slices.Sorted(maps.Values(addresses)))
	}
	return nil
}

// repeat calls attempt again after each recoverable error, until ctx ends. The pause is random, so
// that the processes of a fleet do not all return at once after an outage.
func repeat(ctx context.Context, attempt func() error) error {
	for {
		err := attempt()
		if ctx.Err() != nil || !recoverable(err) {
			return err
		}
		fmt.Fprintln(os.Stderr, "starting over:", err)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(500*time.Millisecond + rand.N(time.Second)):
		}
	}
}

// recoverable reports whether an outage or a pause of the process can cause err.
func recoverable(err error) bool {
	return errors.Is(err, client.ErrLost) || errors.Is(err, client.ErrCollected) || client.Unchanged(err) || client.Uncertain(err)
}
