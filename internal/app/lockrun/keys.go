package lockrun

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"kahuna/client"
)

// Key is a key that exists while the command runs.
type Key struct{ Name, Value string }

// leasedKeys are the keys of `kahuna lease`. All of them change in one transaction.
type leasedKeys struct {
	pool  *client.Pool
	lease *client.Lease
	keys  []Key
}

// attach writes the keys.
func (k leasedKeys) attach(ctx context.Context) error {
	if len(k.keys) == 0 {
		return nil
	}
	return k.pool.Txn(ctx, func(tx *client.Tx) error { return k.set(ctx, tx) })
}

func (k leasedKeys) set(ctx context.Context, tx *client.Tx) error {
	for _, key := range k.keys {
		if _, err := tx.Set(ctx, key.Name, key.Value, client.WithLease(k.lease.ID())); err != nil {
			return err
		}
	}
	return nil
}

// prepare replaces attach if there is a check. It fails if the server refuses a write of the keys, which it rolls back.
// It then removes the keys, which an adopted lease may have.
func (k leasedKeys) prepare(ctx context.Context) error {
	rollBack := errors.New("rolled back")
	err := k.pool.Txn(ctx, func(tx *client.Tx) error { return cmp.Or(k.set(ctx, tx), rollBack) })
	if !errors.Is(err, rollBack) {
		return err
	}
	return k.update(ctx, func() bool { return false })
}

// update writes the keys if present returns true, and otherwise deletes those that are on the lease. Each attempt calls
// present. The error matches client.ErrLost if the lease has ended or another process has adopted it.
//
// The transaction reads every key, so it cannot commit after a later write of one, whether by this process or by the
// lease's next holder. The holder is confirmed outside the transaction, which could otherwise block the renewals.
func (k leasedKeys) update(ctx context.Context, present func() bool) error {
	return k.pool.Txn(ctx, func(tx *client.Tx) error {
		if err := k.confirmHolder(ctx); err != nil {
			return err
		}
		var attached []string
		for _, key := range k.keys {
			r, err := tx.Do(ctx, "KGET", key.Name, "META") // Unlike Get, this accepts a collection.
			if err != nil {
				return err
			}
			if lease := r.Field("lease"); lease != nil && lease.Int == k.lease.ID() {
				attached = append(attached, key.Name)
			}
		}
		if present() {
			return k.set(ctx, tx)
		}
		for _, name := range attached {
			if _, err := tx.Delete(ctx, name); err != nil {
				return err
			}
		}
		return nil
	})
}

// confirmHolder returns an error unless this process still holds the lease.
func (k leasedKeys) confirmHolder(ctx context.Context) error {
	r, err := k.pool.Do(ctx, "LEASE", "RENEW", fmt.Sprint(k.lease.ID()), "HOLDER", fmt.Sprint(k.lease.Holder()))
	switch {
	case client.Uncertain(err): // The outcome of the transaction is certain, because it is rolled back.
		return &client.UnreachableError{Err: errors.New(err.Error())}
	case err == nil && r.Int == 0:
		return client.ErrLost
	}
	return err
}
