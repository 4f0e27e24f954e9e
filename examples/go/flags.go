package main

import (
	"context"
	"fmt"

	"kahuna/client"
)

// runFlags prints a feature flag at first and whenever any flag changes, until it is interrupted. A missing flag is off.
func runFlags(ctx context.Context, pool *client.Pool, args []string) error {
	return mirror(ctx, pool, "flag/", func(flags *client.Mirror) {
		flag, _ := flags.Get("flag/" + args[0])
		fmt.Println("on:", flag.Value == "on")
	})
}

// mirror calls onChange with each state of the keys with a prefix, until ctx ends.
func mirror(ctx context.Context, pool *client.Pool, prefix string, onChange func(*client.Mirror)) error {
	keys, err := pool.Mirror(ctx, prefix, onChange)
	if err != nil {
		return err
	}
	defer keys.Close()
	<-ctx.Done()
	return nil
}
