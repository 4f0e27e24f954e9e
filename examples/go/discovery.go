package main

import (
	"context"
	"errors"
	"fmt"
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
//
// The key is named for the lease, so that no other process writes it. With a key named for the address, a
// second copy of the instance would move the key to its own lease, and delete it by exiting.
func register(ctx context.Context, pool *client.Pool, service, address string) error {
	lease, err := pool.Grant(ctx, 10*time.Second)
	if err != nil {
		return err
	}
	defer lease.Revoke(ctx) // after an error it expires
	key := fmt.Sprint(servicePrefix(service), lease.ID())
	if _, err := pool.Set(ctx, key, address, client.WithLease(lease.ID())); err != nil {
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
	for _, address := range addresses(instances) {
		fmt.Println(address)
	}
	return err
}

// addresses returns each address once, in order. An instance that has restarted after a crash has two
// keys until its earlier lease expires.
func addresses(instances []client.KeyValue) (all []string) {
	for _, instance := range instances {
		if !instance.Omitted { // A collection is no address.
			all = append(all, instance.Value)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// runFollow prints the addresses of all instances at first and after each change, until it is interrupted.
func runFollow(ctx context.Context, pool *client.Pool, args []string) error {
	show := func(instances *client.Mirror) { fmt.Println(addresses(instances.List())) }
	return repeat(ctx, func() error { return mirror(ctx, pool, servicePrefix(args[0]), show) })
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
	return errors.Is(err, client.ErrLost) || client.Unchanged(err) || client.Uncertain(err)
}
