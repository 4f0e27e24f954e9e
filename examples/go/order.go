package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// invoiceNumber assigns an order the next number, without gaps. The same order always gets the same
// number, so every error except a rejection is retried.
func invoiceNumber(ctx context.Context, rdb *redis.Client, order string) (int64, error) {
	for {
		n, err := rdb.Do(ctx, "SEQNEXT", "invoices", "IDEM", order).Int64()
		if err == nil || strings.HasPrefix(err.Error(), "ERR ") || !pause(ctx, 100*time.Millisecond) {
			return n, err
		}
	}
}

func runOrder(ctx context.Context, rdb *redis.Client, args []string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	n, err := invoiceNumber(ctx, rdb, args[0])
	if err == nil {
		fmt.Println(n)
	}
	return err
}
