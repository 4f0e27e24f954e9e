package main

import (
	"context"
	"errors"
	"fmt"

	"kahuna/client"
)

// runFlags prints a feature flag whenever it changes, until it is interrupted. A missing flag is
// off. The watch starts at the timestamp of the first read, so it misses no change.
func runFlags(ctx context.Context, pool *client.Pool, args []string) error {
	key := "flag/" + args[0]
	at, err := pool.Timestamp(ctx)
	if err != nil {
		return err
	}
	flag, err := pool.GetAt(ctx, key, at)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return err
	}
	fmt.Println("on:", flag.Value == "on")
	for commit, err := range pool.Watch(ctx, key, at) {
		if err != nil {
			return err
		}
		for _, change := range commit.Changes {
			if change.Key == key { // the watch also reports longer keys
				fmt.Println("on:", change.Value == "on")
			}
		}
	}
	return nil
}
