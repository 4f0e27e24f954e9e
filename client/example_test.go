package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"kahuna/client"
)

func ExampleMutex() {
	ctx := context.Background()
	pool := client.NewPool(client.Options{Addrs: strings.Split(os.Getenv("KAHUNA_ADDR"), ",")})
	defer pool.Close()

	mutex := pool.Mutex("deploy", 15*time.Second)
	hold, err := mutex.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)

	// hold.Context() ends before the lock can expire, and IfHeld covers a paused process.
	_, err = pool.Set(hold.Context(), "deployed", "v7", client.IfHeld("deploy", hold.Token()))
	fmt.Println("fenced write:", err)
	_, err = mutex.TryLock(ctx)
	fmt.Println("held:", errors.Is(err, client.ErrHeld))
	// Output:
	// fenced write: <nil>
	// held: true
}

func ExampleRWMutex() {
	ctx := context.Background()
	pool := client.NewPool(client.Options{Addrs: strings.Split(os.Getenv("KAHUNA_ADDR"), ","), Label: "report"})
	defer pool.Close()

	schema := pool.RWMutex("schema", 0)
	for range 2 {
		reader, err := schema.RLock(ctx)
		if err != nil {
			log.Fatal(err)
		}
		defer reader.Unlock(ctx)
	}
	_, err := schema.TryLock(ctx)
	if held, ok := errors.AsType[*client.HeldError](err); ok {
		for _, holder := range held.Holders {
			fmt.Println("held by", holder.Label)
		}
	}
	// Output:
	// held by report
	// held by report
}

func ExampleSemaphore() {
	ctx := context.Background()
	pool := client.NewPool(client.Options{Addrs: strings.Split(os.Getenv("KAHUNA_ADDR"), ",")})
	defer pool.Close()

	reports := pool.Semaphore("reports", 2, 0)
	for range 3 {
		permit, err := reports.TryAcquire(ctx)
		fmt.Println(err == nil)
		if err == nil {
			defer permit.Unlock(ctx)
		}
	}
	// Output:
	// true
	// true
	// false
}

func ExamplePool_Grant() {
	ctx := context.Background()
	pool := client.NewPool(client.Options{Addrs: strings.Split(os.Getenv("KAHUNA_ADDR"), ",")})
	defer pool.Close()

	lease, err := pool.Grant(ctx, 15*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	// No other process writes this key. One that did would move the key to its own lease.
	key := fmt.Sprint("service/web/", lease.ID())
	if _, err := pool.Set(ctx, key, "10.0.0.7:80", client.WithLease(lease.ID())); err != nil {
		log.Fatal(err)
	}
	instances, _, err := pool.List(ctx, "service/web/")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(instances[0].Value)

	if err := lease.Revoke(ctx); err != nil {
		log.Fatal(err)
	}
	_, err = pool.Get(ctx, key)
	fmt.Println(err)
	// Output:
	// 10.0.0.7:80
	// the key does not exist
}

func ExampleElection() {
	ctx := context.Background()
	pool := client.NewPool(client.Options{Addrs: strings.Split(os.Getenv("KAHUNA_ADDR"), ",")})
	defer pool.Close()

	election := pool.Election("scheduler", 0)
	leadership, err := election.Campaign(ctx, "machine-1")
	if err != nil {
		log.Fatal(err)
	}
	for leader, err := range election.Observe(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%+v\n", leader)
		if !leader.Elected {
			break
		}
		leadership.Resign(ctx)
	}
	// Output:
	// {Elected:true Value:machine-1}
	// {Elected:false Value:}
}

func ExamplePool_Watch() {
	ctx := context.Background()
	pool := client.NewPool(client.Options{Addrs: strings.Split(os.Getenv("KAHUNA_ADDR"), ",")})
	defer pool.Close()

	_, since, err := pool.List(ctx, "config/")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := pool.Set(ctx, "config/color", "green"); err != nil {
		log.Fatal(err)
	}
	for commit, err := range pool.Watch(ctx, "config/", since) {
		if err != nil {
			log.Fatal(err)
		}
		for _, change := range commit.Changes {
			fmt.Println(change.Key, change.Value)
		}
		break // a later Watch since commit.Timestamp continues here
	}
	// Output: config/color green
}

func ExampleSequence() {
	ctx := context.Background()
	pool := client.NewPool(client.Options{Addrs: strings.Split(os.Getenv("KAHUNA_ADDR"), ",")})
	defer pool.Close()

	invoices := pool.Sequence("invoices")
	fmt.Println(invoices.NextFor(ctx, "order-77"))
	fmt.Println(invoices.NextFor(ctx, "order-77"))
	fmt.Println(invoices.Next(ctx))
	fmt.Println(invoices.Reserve(ctx, 10))
	// Output:
	// 1 <nil>
	// 1 <nil>
	// 2 <nil>
	// {3 12 1} <nil>
}

func ExamplePool_Txn() {
	ctx := context.Background()
	pool := client.NewPool(client.Options{Addrs: strings.Split(os.Getenv("KAHUNA_ADDR"), ",")})
	defer pool.Close()

	if _, err := pool.Set(ctx, "todo/1", "write the report"); err != nil {
		log.Fatal(err)
	}
	err := pool.Txn(ctx, func(tx *client.Tx) error { // may run several times
		task, err := tx.Get(ctx, "todo/1")
		if err != nil {
			return err
		}
		if _, err := tx.Delete(ctx, task.Key); err != nil {
			return err
		}
		_, err = tx.Set(ctx, "done/1", task.Value)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	done, err := pool.Get(ctx, "done/1")
	fmt.Println(done.Value, err)
	// Output: write the report <nil>
}
