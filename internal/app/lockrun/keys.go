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

// leasedKeys are the keys of `kahuna lease` on one lease. All of them change in one transaction.
type leasedKeys struct {
	*client.Lease
	pool *client.Pool
	keys []Key
}

// attach writes the keys.
func (k leasedKeys) attach(ctx context.Context) error {
	if len(k.keys) == 0 {
		return nil
	}
	return k.pool.Txn(ctx, func(tx *client.Tx) error { return k.set(ctx, tx, k.keys) })
}

func (k leasedKeys) set(ctx context.Context, tx *client.Tx, keys []Key) error {
	for _, key := range keys {
		if _, err := tx.Set(ctx, key.Name, key.Value, client.WithLease(k.ID())); err != nil {
			return err
		}
	}
	return nil
}

// prepare replaces attach if there is a check. It fails if the server refuses a write of the keys, which it rolls back.
// It then removes the keys, which an adopted lease may have.
func (k leasedKeys) prepare(ctx context.Context) error {
	rollBack := errors.New("rolled back")
	err := k.pool.Txn(ctx, func(tx *client.Tx) error { return cmp.Or(k.set(ctx, tx, k.keys), rollBack) })
	if !errors.Is(err, rollBack) {
		return err
	}
	return k.update(ctx, func() keyChange { return removeKeys })
}

// keyChange is what an update does with the keys.
type keyChange int

const (
	removeKeys keyChange = iota // delete those that are on the lease
	writeKeys                   // write all, whatever they hold
	// writeMissingKeys leaves a key alone that another process has written. Two copies of a program would otherwise
	// take the key from each other without end.
	writeMissingKeys
)

// update makes the change that decide returns. Each attempt calls decide. The error matches client.ErrLost if the lease
// has ended or another process has adopted it.
//
// The transaction reads every key, so it cannot commit after a later write of one, whether by this process or by the
// lease's next holder. The holder is confirmed outside the transaction, which could otherwise block the renewals.
func (k leasedKeys) update(ctx context.Context, decide func() keyChange) error {
	return k.pool.Txn(ctx, func(tx *client.Tx) error {
		if err := k.confirmHolder(ctx); err != nil {
			return err
		}
		missing, attached, err := k.readWith(ctx, tx.Do)
		if err != nil {
			return err
		}
		switch decide() {
		case writeKeys:
			return k.set(ctx, tx, k.keys)
		case writeMissingKeys:
			return k.set(ctx, tx, missing)
		}
		for _, key := range attached {
			if _, err := tx.Delete(ctx, key.Name); err != nil {
				return err
			}
		}
		return nil
	})
}

// read returns the keys that do not exist, and those that are on the lease. It costs less than a transaction.
func (k leasedKeys) read(ctx context.Context) (missing, attached []Key, err error) {
	return k.readWith(ctx, k.pool.Do)
}

func (k leasedKeys) readWith(ctx context.Context, do func(context.Context, ...string) (client.Reply, error)) (missing, attached []Key, err error) {
	for _, key := range k.keys {
		r, err := do(ctx, "KGET", key.Name, "META") // Unlike Get, this accepts a collection.
		switch lease := r.Field("lease"); {
		case err != nil:
			return nil, nil, err
		case r.Nil():
			missing = append(missing, key)
		case lease != nil && lease.Int == k.ID():
			attached = append(attached, key)
		}
	}
	return missing, attached, nil
}

// confirmHolder returns an error unless this process still holds the lease.
func (k leasedKeys) confirmHolder(ctx context.Context) error {
	r, err := k.pool.Do(ctx, "LEASE", "RENEW", fmt.Sprint(k.ID()), "HOLDER", fmt.Sprint(k.Holder()))
	switch {
	case client.Uncertain(err): // The outcome of the transaction is certain, because it is rolled back.
		return &client.UnreachableError{Err: errors.New(err.Error())}
	case err == nil && r.Int == 0:
		return client.ErrLost
	}
	return err
}
