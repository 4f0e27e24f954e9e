package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

// once runs one period's work on one machine. The lock holder checks whether the work is done, does
// it, and records that. Failed work is not recorded, so another machine can retry it.
func once(ctx context.Context, rdb *redis.Client, name, period, machine string, work func(context.Context) error) error {
	const longest = time.Minute // for unbounded work, renew the lock as lead does
	lock, done := "cron:"+name, "cron/"+name+"/"+period
	owner := machine + " " + period // unique per run, because the previous run may still be active
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	err := rdb.Do(ctx, "LOCK", lock, owner, longest.Milliseconds()).Err()
	if errors.Is(err, redis.Nil) {
		return nil // another run holds the lock
	}
	defer rdb.Do(context.WithoutCancel(ctx), "UNLOCK", lock, owner)
	if err != nil {
		return err
	}
	if n, err := rdb.Exists(ctx, done).Result(); err != nil || n > 0 {
		return err
	}
	if err := work(ctx); err != nil {
		return err
	}
	return rdb.Set(ctx, done, machine, 48*time.Hour).Err()
}

func runCron(ctx context.Context, rdb *redis.Client, args []string) error {
	return once(ctx, rdb, args[0], args[1], args[2], func(context.Context) error {
		fmt.Println("ran on", args[2])
		return nil
	})
}
