package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/client"
)

// runLeader takes part in an election until it is interrupted. After losing the leadership, it
// campaigns again.
func runLeader(ctx context.Context, pool *client.Pool, args []string) error {
	name, machine := args[0], args[1]
	election := pool.Election(name, 10*time.Second)
	for {
		leadership, err := election.Campaign(ctx, machine)
		if err != nil {
			return err
		}
		fmt.Println("leading")
		err = lead(ctx, pool, leadership, "heartbeat/"+name, machine)
		leadership.Resign(ctx) // after an error the lease expires
		fmt.Println("stopped leading:", err)
	}
}

// lead writes key every second until the leadership ends. The server rejects a write after that, even if
// this process was paused and has not noticed. Give any other resource leadership.Token().
func lead(ctx context.Context, pool *client.Pool, leadership *client.Leadership, key, value string) error {
	for tick := time.Tick(time.Second); ; {
		if _, err := pool.Set(leadership.Context(), key, value, leadership.Fence()); errors.Is(err, client.ErrCondition) {
			return err
		}
		select {
		case <-tick:
		case <-leadership.Context().Done():
			return context.Cause(leadership.Context())
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// runObserve prints the leader whenever it changes, until it is interrupted.
func runObserve(ctx context.Context, pool *client.Pool, args []string) error {
	for leader, err := range pool.Election(args[0], 0).Observe(ctx) {
		switch {
		case err != nil:
			return err
		case leader.Elected:
			fmt.Printf("leader: %q\n", leader.Value)
		default:
			fmt.Println("no leader")
		}
	}
	return nil
}
