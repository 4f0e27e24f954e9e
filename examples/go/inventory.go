package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"kahuna/client"
)

var errSoldOut = errors.New("sold out")

// runReserve takes items out of stock for an order. The stock and the reservation change in one
// transaction, and an existing reservation is kept, so the whole program can be retried.
func runReserve(ctx context.Context, pool *client.Pool, args []string) error {
	article, count, order := args[0], args[1], args[2]
	if n, err := strconv.ParseInt(count, 10, 64); err != nil || n < 1 {
		return fmt.Errorf("%q is not a number of pieces", count)
	}
	return pool.Txn(ctx, func(tx *client.Tx) error {
		key := "reserved/" + article + "/" + order
		if _, err := tx.Get(ctx, key); !errors.Is(err, client.ErrNotFound) {
			return err // nil if it is already reserved
		}
		if _, err := tx.Set(ctx, key, count); err != nil {
			return err
		}
		left, err := tx.Do(ctx, "DECRBY", "stock/"+article, count)
		if err == nil && left.Int < 0 {
			return errSoldOut // rolls back
		}
		return err
	})
}

// runCancel returns an order's reservation to stock.
func runCancel(ctx context.Context, pool *client.Pool, args []string) error {
	article, order := args[0], args[1]
	return pool.Txn(ctx, func(tx *client.Tx) error {
		count, err := tx.Do(ctx, "GETDEL", "reserved/"+article+"/"+order)
		if err == nil && !count.Nil() {
			_, err = tx.Do(ctx, "INCRBY", "stock/"+article, count.Text)
		}
		return err
	})
}
