package daemon

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/clustertest"
	"kahuna/raftgroup/simnet"
)

// The bounds of docs/guarantees.md on the time for which the transactions of a failed node block their keys.
const (
	blockedKeysBound = 6 * time.Second
	// distantBlockedKeysBound applies if the survivors are far apart, so that their own writes take longer.
	distantBlockedKeysBound = 10 * time.Second
)

// slowThenDead kills a node during its transactions, after it or another node has been slow. Node 0 leads all groups.
func slowThenDead() (rows []impairment) {
	const victim = 1
	for _, fault := range []struct {
		name         string
		begin        func(t *trial)
		lasts, bound time.Duration
	}{
		{"its disk has hung", func(t *trial) { t.slow(hung, victim) }, 2 * time.Second, blockedKeysBound},
		{"its disk has been slow", func(t *trial) { t.slow(time.Second, victim) }, 2500 * time.Millisecond, blockedKeysBound},
		{"its links have been slow", func(t *trial) { t.moveAway(victim) }, 10 * time.Second, blockedKeysBound},
		{"the links of another have been slow", func(t *trial) { t.moveAway(2) }, 10 * time.Second, distantBlockedKeysBound},
	} {
		rows = append(rows, impairment{name: "a node dies after " + fault.name, prepare: preferZones("a", 0), inject: func(t *trial) {
			t.Net.SetFaults(simnet.Faults{Latency: 5 * time.Millisecond}) // It limits the number of commits.
			fault.begin(t)
			t.killDuringTransactions(victim, fault.lasts, fault.bound)
		}})
	}
	return rows
}

// moveAway makes the round trips between node i and the others take 200 ms.
func (t *trial) moveAway(i int) { t.Net.Distance(clustertest.Address(i), 100*time.Millisecond) }

// interruptedWrites has a transaction on two keys for each way in which a coordinator blocks keys.
var interruptedWrites = []string{
	"BEGIN; INCR %s; INCR %s; COMMIT",
	"BEGIN PESSIMISTIC; INCR %s; INCR %s; COMMIT",
	"MULTI; INCR %s; INCR %s; EXEC",
	"EVAL return{redis.call('INCR',KEYS[1]),redis.call('INCR',KEYS[2])} 2 %s %s",
}

// killDuringTransactions kills a node after some time, while its transactions are in different phases. Pessimistic
// transactions at node 0 wait for their intents, locks and reservations, and must get the keys within a bound.
func (t *trial) killDuringTransactions(victim int, after, bound time.Duration) {
	const clients = 40
	ctx, stop := context.WithCancel(t.faults)
	defer stop()
	dying, surviving := &contention{trial: t, ctx: ctx}, &contention{trial: t, ctx: t.faults, began: time.Now().Add(after)}
	var mu sync.Mutex
	var longest time.Duration
	for i := range clients {
		keys := t.names(fmt.Sprint("interrupted.", i))
		dying.running.Go(func() {
			dying.as("writer", victim, func(u user) {
				lead := time.Duration(i+1) * after / (2 * clients)
				for pause := after - lead; clock.Pause(ctx, pause); pause = time.Millisecond {
					_, _ = u.try(fmt.Sprintf(interruptedWrites[i%len(interruptedWrites)], keys[0], keys[1])) // The last one fails.
				}
			})
		})
		surviving.running.Go(func() {
			time.Sleep(after + time.Millisecond)
			surviving.as("survivor", 0, func(u user) {
				for time.Since(u.began) < 2*time.Minute {
					if _, err := u.try(fmt.Sprintf("BEGIN PESSIMISTIC TIMEOUT 120000; MGET %s %s; COMMIT", keys[0], keys[1])); err == nil {
						break
					}
				}
				mu.Lock()
				defer mu.Unlock()
				longest = max(longest, time.Since(u.began))
			})
		})
	}
	time.Sleep(after)
	t.kill(victim)
	stop()
	dying.running.Wait()
	surviving.running.Wait()
	t.t.Logf("the keys were blocked for %v", longest)
	if longest < time.Second || longest > bound {
		t.t.Errorf("the keys were blocked for %v, want between 1s and %v", longest, bound)
	}
}
