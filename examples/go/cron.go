package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/client"
)

// once runs one period's work on one machine. The lock holder checks whether the work is done, does
// it, and records that. Failed work is not recorded, so the next machine in the lock's queue retries it.
func once(ctx context.Context, pool *client.Pool, name, period, machine string, work func(context.Context) error) (err error) {
	hold, err := pool.Mutex("cron:"+name, 0).Lock(ctx)
	if err != nil {
		return err
	}
	defer func() {
		if failed := hold.Unlock(ctx); errors.Is(failed, client.ErrLost) { // after any other error it expires
			err = errors.Join(err, failed)
		}
	}()
	done := "cron/" + name + "/" + period
	if _, err := pool.Get(ctx, done); !errors.Is(err, client.ErrNotFound) {
		return err
	}
	if err := work(hold.Context()); err != nil {
		return err
	}
	_, err = pool.Set(ctx, done, machine, client.WithTTL(48*time.Hour))
	return err
}

func runCron(ctx context.Context, pool *client.Pool, args []string) error {
	return once(ctx, pool, args[0], args[1], args[2], func(context.Context) error {
		fmt.Println("ran on", args[2])
		return nil
	})
}
