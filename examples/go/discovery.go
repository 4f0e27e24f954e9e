package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

const entryLife = 10 * time.Second

// register keeps a service instance registered until ctx ends. The entry expires if it is not
// renewed.
func register(ctx context.Context, rdb *redis.Client, service, address string) {
	key := "service/" + service + "/" + address
	for {
		if err := rdb.Set(ctx, key, address, entryLife).Err(); err != nil && ctx.Err() == nil {
			fmt.Fprintln(os.Stderr, "renewal failed, retrying:", err)
		}
		if !pause(ctx, entryLife/3) {
			rdb.Del(context.WithoutCancel(ctx), key) // on error it expires
			return
		}
	}
}

// discover returns the addresses of all instances. All pages are read at the same timestamp.
func discover(ctx context.Context, rdb *redis.Client, service string) (addresses []string, err error) {
	at, err := rdb.Do(ctx, "TIMESTAMP").Int64()
	if err != nil {
		return nil, err
	}
	prefix := "service/" + service + "/"
	after := ""
	for {
		call := []any{"KPREFIX", prefix, "LIMIT", 100, "ASOF", at}
		if after != "" {
			call = append(call, "AFTER", after)
		}
		page, err := rdb.Do(ctx, call...).Slice()
		if err != nil {
			return nil, err
		}
		for _, item := range page[1].([]any) {
			addresses = append(addresses, item.([]any)[1].(string)) // key, value, revision
		}
		if page[0] == nil {
			return addresses, nil
		}
		after = page[0].(string)
	}
}

func runRegister(ctx context.Context, rdb *redis.Client, args []string) error {
	register(ctx, rdb, args[0], args[1])
	return nil
}

func runDiscover(ctx context.Context, rdb *redis.Client, args []string) error {
	addresses, err := discover(ctx, rdb, args[0])
	for _, a := range addresses {
		fmt.Println(a)
	}
	return err
}
