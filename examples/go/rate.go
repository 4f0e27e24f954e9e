package main

import (
	"context"
	"fmt"
	"strconv"

	"kahuna/client"
)

// count increments a counter. A script is one transaction, so every counter has an expiry time.
const count = `redis.call('SET', KEYS[1], 0, 'NX', 'EX', ARGV[1]) return redis.call('INCR', KEYS[1])`

// runRate counts a call and prints whether it is within the window's limit.
func runRate(ctx context.Context, pool *client.Pool, args []string) error {
	limit, err := strconv.ParseInt(args[1], 10, 64)
	if err != nil {
		return err
	}
	calls, err := pool.Do(ctx, "EVAL", count, "1", "rate:"+args[0], args[2])
	if err == nil {
		fmt.Println(calls.Int <= limit)
	}
	return err
}
