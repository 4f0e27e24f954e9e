package demo

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"kahuna/client"
	"kahuna/internal/base/clock"
)

// loadPartitions is the number of partitions of a new cluster with a workload, so that the console
// has several to show.
const loadPartitions = 8

// actor is one client of the workload. It ignores failed commands, because the user may kill
// nodes.
type actor struct {
	ctx    context.Context
	client *client.Client
}

// runLoad runs the workload until ctx ends. It sends under a hundred commands per second to a
// bounded set of names.
func runLoad(ctx context.Context, addrs []string) {
	var running sync.WaitGroup
	repeat := func(act func(a actor)) {
		first := rand.N(len(addrs))
		a := actor{ctx, client.New(client.Options{Addrs: slices.Concat(addrs[first:], addrs[:first])})}
		running.Go(func() {
			defer a.client.Close()
			for ctx.Err() == nil {
				act(a)
			}
		})
	}
	for i := 1; i <= 3; i++ {
		repeat(func(a actor) { a.hold("deploy/production", fmt.Sprint("ci-runner-", i), 3*time.Second) })
		repeat(func(a actor) { a.hold("schema/orders", fmt.Sprint("api-", i), 2*time.Second, "SHARED") })
		repeat(func(a actor) { a.register(i) })
	}
	for i := 1; i <= 5; i++ {
		repeat(func(a actor) { a.hold("reports/export", fmt.Sprint("worker-", i), 4*time.Second, "PERMITS", "3") })
	}
	repeat(func(a actor) { a.hold("schema/orders", "migration", time.Second); a.pause(15 * time.Second) })
	repeat(actor.configure)
	repeat(actor.order)
	running.Wait()
}

func (a actor) do(args ...string) (reply client.Reply) {
	ctx, cancel := context.WithTimeout(a.ctx, time.Minute)
	defer cancel()
	err := a.client.Try(ctx, client.Policy{Repeatable: true}, func(ctx context.Context) (err error) {
		reply, err = a.client.Do(ctx, args...)
		return err
	})
	if err != nil {
		a.pause(time.Second)
	}
	return reply
}

// pause waits for a random time with the given mean.
func (a actor) pause(mean time.Duration) {
	clock.Pause(a.ctx, mean/2+rand.N(mean))
}

// hold waits for a lock, keeps it for a while and releases it.
func (a actor) hold(name, owner string, mean time.Duration, mode ...string) {
	if a.do(append([]string{"LOCK", name, owner, "15000", "WAIT", "30000"}, mode...)...).Int > 0 {
		a.pause(mean)
		a.do("UNLOCK", name, owner)
	}
	a.pause(mean / 2)
}

// register announces a service instance under a lease, and lets the lease run out after a while.
func (a actor) register(instance int) {
	lease := strconv.FormatInt(a.do("LEASE", "GRANT", "5000").Int, 10)
	a.do("KSET", fmt.Sprint("services/api/", instance), fmt.Sprintf(`{"address":"192.0.2.%d:8080"}`, instance), "LEASE", lease)
	a.do("LOCK", fmt.Sprint("shards/", instance), fmt.Sprint("api-", instance), "0", "LEASE", lease)
	for range 30 + rand.N(30) {
		a.pause(time.Second)
		a.do("LEASE", "RENEW", lease)
	}
	a.pause(12 * time.Second)
}

// configure changes settings, so that keys have a history.
func (a actor) configure() {
	a.do("KSET", "config/checkout", fmt.Sprintf(`{"currency":"EUR","retries":3,"timeout_ms":%d,"rollout_percent":%d}`,
		500*(1+rand.N(3)), 5*rand.N(21)))
	feature := []string{"dark-mode", "new-search", "express-shipping"}[rand.N(3)]
	a.do("HSET", "config/features", feature, []string{"off", "on"}[rand.N(2)])
	a.pause(5 * time.Second)
}

// order takes one order through a queue. The rate rises and falls over a minute.
func (a actor) order() {
	customer := fmt.Sprint("customer-", rand.N(40))
	number := strconv.FormatInt(a.do("SEQNEXT", "orders").Int, 10)
	a.do("SEQCREATE", "tickets", "MIN", "1", "MAX", "9999", "CYCLE")
	a.do("SEQNEXT", "tickets")
	a.do("KGET", "config/checkout")
	a.do("SET", "sessions:"+customer, number, "EX", "30")
	a.do("RPUSH", "queue:orders", number)
	a.do("LTRIM", "queue:orders", "-20", "-1")
	a.do("ZINCRBY", "ranking:customers", "1", customer)
	a.do("SADD", "customers:active", customer)
	wave := math.Sin(2 * math.Pi * float64(time.Now().UnixMilli()%60_000) / 60_000)
	a.pause(time.Duration(float64(time.Second) / (6 + 3*wave)))
}
