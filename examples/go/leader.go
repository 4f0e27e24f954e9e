package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

const leaseLength = 6 * time.Second

// lead calls work whenever this machine is the leader, with the fencing token and a context that
// ends before the lease. It returns when ctx ends, or when work returns while still leading.
// machine must be unique per process.
func lead(ctx context.Context, rdb *redis.Client, name, machine string, work func(ctx context.Context, token int64) error) error {
	for ctx.Err() == nil {
		asked := time.Now() // the lease counts from before the request
		// The wait is shorter than go-redis's read timeout (3 s) and only a part of the lease.
		token, err := rdb.Do(ctx, "LOCK", name, machine, leaseLength.Milliseconds(), "WAIT", 2000).Int64()
		if errors.Is(err, redis.Nil) {
			continue // another machine leads
		}
		if err != nil {
			pause(ctx, time.Second)
			continue // retrying with the same owner is safe
		}
		leading, lost := context.WithCancel(ctx)
		renewed := make(chan struct{})
		go func() {
			defer close(renewed)
			defer lost()
			renew(leading, rdb, name, machine, token, asked)
		}()
		err = work(leading, token)
		stillLeading := leading.Err() == nil
		lost()
		<-renewed
		freed := rdb.Do(context.WithoutCancel(ctx), "UNLOCK", name, machine).Err() // on error it expires
		if stillLeading || ctx.Err() != nil {
			return err
		}
		if freed != nil {
			pause(ctx, leaseLength) // a late UNLOCK would release the next lease
		}
	}
	return ctx.Err()
}

// renew returns when the lease is lost, or one second before it could expire.
func renew(ctx context.Context, rdb *redis.Client, name, machine string, token int64, since time.Time) {
	for ctx.Err() == nil {
		call, cancel := context.WithDeadline(ctx, since.Add(leaseLength-time.Second))
		if pause(call, leaseLength/3) {
			asked := time.Now()
			got, err := rdb.Do(call, "LOCKEXTEND", name, machine, leaseLength.Milliseconds()).Int64()
			switch {
			case err == nil && got == token:
				since = asked
			case err == nil || errors.Is(err, redis.Nil): // the lock was lost
				cancel()
				return
			} // other errors are retried while the lease lasts
		}
		ended := call.Err() != nil
		cancel()
		if ended {
			return
		}
	}
}

// pause sleeps for d. It returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// errFenced reports that a later leader has already written.
var errFenced = errors.New("fenced: a later leader has written")

// writeFenced models a protected resource: it rejects any token smaller than one it has seen. Here
// the resource is a pair of keys, but it could be a database row or an object store.
func writeFenced(ctx context.Context, rdb *redis.Client, key string, token int64, value string) error {
	for {
		err := rdb.Watch(ctx, func(tx *redis.Tx) error {
			seen, err := tx.Get(ctx, key+":token").Int64()
			if err != nil && !errors.Is(err, redis.Nil) {
				return err
			}
			if seen > token {
				return errFenced
			}
			_, err = tx.TxPipelined(ctx, func(p redis.Pipeliner) error {
				p.Set(ctx, key+":token", strconv.FormatInt(token, 10), 0)
				p.Set(ctx, key, value, 0)
				return nil
			})
			return err
		}, key+":token")
		if !errors.Is(err, redis.TxFailedErr) {
			return err
		}
	}
}

// runLeader takes part in an election until it is interrupted, and writes its name while it leads.
func runLeader(ctx context.Context, rdb *redis.Client, args []string) error {
	name, machine := args[0], args[1]
	err := lead(ctx, rdb, "leader:"+name, machine, func(ctx context.Context, token int64) error {
		fmt.Println("leading")
		for {
			if err := writeFenced(ctx, rdb, "leader/"+name, token, machine); errors.Is(err, errFenced) {
				return err
			}
			if !pause(ctx, 100*time.Millisecond) {
				return nil
			}
		}
	})
	if ctx.Err() != nil {
		return nil
	}
	return err
}
