package main

import (
	"context"
	"fmt"

	"kahuna/client"
)

// runOrder assigns an order the next invoice number, without gaps. The same order always gets the
// same number, so the whole program can be retried.
func runOrder(ctx context.Context, pool *client.Pool, args []string) error {
	n, err := pool.Sequence("invoices").NextFor(ctx, args[0])
	if err == nil {
		fmt.Println(n)
	}
	return err
}
