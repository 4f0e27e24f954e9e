package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/client"
	"kahuna/internal/base/clock"
	"kahuna/raftgroup/simnet"
)

// slowestHealthy runs queues and transactions on the slowest clusters that the guarantees call healthy.
func slowestHealthy() []impairment {
	return []impairment{
		{name: "contention with syncs of 900ms", inject: func(t *trial) {
			t.contend(func() { // In two steps, because the oracle's bound does not cover a jump to 900ms beside new scripts.
				t.slow(450*time.Millisecond, t.others()...)
				time.AfterFunc(5*time.Second, func() { t.slow(900*time.Millisecond, t.others()...) })
			})
		}},
		{name: "contention between distant sites", inject: func(t *trial) {
			t.Net.SetFaults(simnet.Faults{Latency: 100 * time.Millisecond})
			t.contend(func() {})
		}},
		{name: "contention with a distant leader", inject: func(t *trial) {
			_, other := t.chiefs()
			t.moveAway(other)
			t.contend(func() {})
		}},
		{name: "contention with a distant follower", prepare: preferZones("a", 0), inject: func(t *trial) {
			t.moveAway(2)
			t.contend(func() {})
		}},
	}
}

const (
	// earlyWaiters join each queue before the cluster slows down, and the other queuedWaiters afterwards.
	earlyWaiters  = 4
	queuedWaiters = 6
	// contentionRounds is how often the client of each node runs a transaction.
	contentionRounds = 3
)

// contention is a run of all lockUsers and all contendedWrites. Waiters must keep their order, and no request may fail.
type contention struct {
	*trial
	ctx     context.Context
	began   time.Time
	running sync.WaitGroup
}

func (t *trial) contend(slowDown func()) {
	ctx, cancel := context.WithTimeout(t.faults, 10*time.Minute)
	defer cancel()
	c := &contention{trial: t, ctx: ctx, began: time.Now()}
	var queues []*lockQueue
	for name, use := range lockUsers {
		q := &lockQueue{contention: c, use: use, names: t.names(name), seen: map[string]bool{}}
		t.keep(0, "LOCK "+q.names[0]+" first 3600000").Close()
		q.join(0, earlyWaiters)
		queues = append(queues, q)
	}
	time.Sleep(6 * time.Second) // The waiters at other nodes now only watch.
	slowDown()
	for _, q := range queues {
		c.running.Go(q.pass)
	}
	for name, write := range contendedWrites {
		c.running.Go(func() { c.increment(name, write) })
	}
	c.running.Go(c.popInOrder)
	for i := range c.members {
		c.running.Go(func() { c.sellBesideAWriter(i) })
	}
	c.running.Wait()
	for _, q := range queues {
		if len(q.order) != queuedWaiters || !slices.IsSorted(q.order) {
			t.t.Errorf("the lock %s went to the waiters %v", q.names[0], q.order)
		}
	}
	t.expectNoRefusal()
}

// user is a client of one node. It has a plain connection, which repeats nothing, and the Go client.
type user struct {
	*contention
	name  string
	plain *client.Client
	pool  *client.Pool
}

// as runs f as a new user of a node.
func (c *contention) as(name string, number int, f func(u user)) {
	o := c.options(number % len(c.members))
	u := user{c, fmt.Sprint(name, "/", number), client.New(o), client.NewPool(o)}
	defer u.plain.Close()
	defer u.pool.Close()
	f(u)
}

func (u user) ok(action string, err error) bool {
	if err != nil {
		u.t.Errorf("%s, after %v: %s: %v", u.name, time.Since(u.began), action, err)
	}
	return err == nil
}

// try sends a pipeline of commands that are separated by semicolons. It returns the last reply and the first error.
func (u user) try(line string) (last client.Reply, err error) {
	var commands [][]string
	for command := range strings.SplitSeq(line, ";") {
		commands = append(commands, strings.Fields(command))
	}
	replies, err := u.plain.Pipeline(u.ctx, commands...)
	for _, last = range replies {
		err = cmp.Or(err, last.Err())
	}
	return last, err
}

// do is try for commands that must succeed.
func (u user) do(format string, args ...any) client.Reply {
	line := fmt.Sprintf(format, args...)
	last, err := u.try(line)
	u.ok(line, err)
	return last
}

// lockUser waits for the lock names[0], calls held, and releases the lock. The other names are in other partitions.
type lockUser func(u user, names []string, held func())

var lockUsers = map[string]lockUser{
	"ttl": func(u user, names []string, held func()) {
		token := u.do("LOCK %s %s 60000 WAIT 600000", names[0], u.name).Int
		held()
		u.expectPositive("KSET %s v IFHELD %s %d", names[1], names[0], token)
		u.expectPositive("UNLOCK %s %s", names[0], u.name)
	},
	"near-lease": func(u user, names []string, held func()) {
		lease := u.do("LEASE GRANT 3000 CONNECTION NEAR %s", names[0]).Int
		u.expectPositive("LOCK %s %s 0 WAIT 600000 LEASE %d", names[0], u.name, lease)
		held()
		u.expectPositive("UNLOCK %s %s", names[0], u.name)
	},
	"far-lease": func(u user, names []string, held func()) {
		lease := u.do("LEASE GRANT 600000 NEAR %s", names[1]).Int
		u.expectPositive("LOCK %s %s 0 WAIT 600000 LEASE %d", names[0], u.name, lease)
		held()
		u.expectPositive("UNLOCK %s %s", names[0], u.name)
	},
	"revoked-lease": func(u user, names []string, held func()) {
		lease := u.do("LEASE GRANT 600000 NEAR %s", names[1]).Int
		u.expectPositive("LOCK %s %s 0 WAIT 600000 LEASE %d", names[0], u.name, lease)
		held()
		u.expectPositive("KSET %s v LEASE %d", names[2], lease)
		u.expectPositive("LEASE REVOKE %d", lease)
	},
	"slices": func(u user, names []string, held func()) {
		for began := time.Now(); u.ctx.Err() == nil; {
			if u.do("LOCK %s %s 60000 WAIT 1000 WAITED %d KEEP", names[0], u.name, time.Since(began).Milliseconds()).Int > 0 {
				break
			}
		}
		held()
		u.expectPositive("UNLOCK %s %s", names[0], u.name)
	},
	"mutex": func(u user, names []string, held func()) { u.hold(names[0], nil, held) },
	"mutex-on-lease": func(u user, names []string, held func()) {
		lease, err := u.pool.Adopt(u.ctx, u.do("LEASE GRANT 15000 NEAR %s", names[1]).Int)
		if u.ok("Adopt", err) {
			u.hold(names[0], lease, held)
			u.ok("Revoke", lease.Revoke(u.ctx))
		}
	},
	"election": func(u user, names []string, held func()) {
		leading, err := u.pool.Election(names[0], 0).Campaign(u.ctx, u.name)
		if u.ok("Campaign", err) {
			held()
			u.ok("Proclaim", leading.Proclaim(u.ctx, "ready"))
			u.ok("the leadership", context.Cause(leading.Context()))
			u.ok("Resign", leading.Resign(u.ctx))
		}
	},
}

func (u user) expectPositive(format string, args ...any) {
	if r := u.do(format, args...); r.Int <= 0 && r.Err() == nil {
		u.t.Errorf("%s returned %v", fmt.Sprintf(format, args...), r)
	}
}

func (u user) hold(name string, lease *client.Lease, held func()) {
	h, err := u.pool.Acquire(u.ctx, client.LockRequest{Names: []string{name}, Wait: client.Forever, Lease: lease})
	if u.ok("Acquire", err) {
		held()
		u.ok("the hold", context.Cause(h.Context()))
		u.ok("Unlock", h.Unlock(u.ctx))
	}
}

// lockQueue is the waiters of one lock.
type lockQueue struct {
	*contention
	names []string
	use   lockUser
	seen  map[string]bool // the owners that LOCKQUEUE has listed

	mu    sync.Mutex
	order []int // the waiters that have held the lock
}

// join starts the waiters with some numbers. Each is in the queue, or has held the lock, before the next one starts.
func (q *lockQueue) join(from, to int) {
	for i := from; i < to; i++ {
		arrived, held := context.WithCancel(q.ctx)
		q.running.Go(func() {
			defer held()
			q.as(q.names[0], i, func(u user) {
				q.use(u, q.names, func() {
					q.mu.Lock()
					defer q.mu.Unlock()
					q.order = append(q.order, i)
					held()
				})
			})
		})
		q.as("observer", i, func(u user) {
			for known := len(q.seen); len(q.seen) == known && clock.Pause(arrived, 100*time.Millisecond); {
				for _, w := range u.do("LOCKQUEUE %s", q.names[0]).Parts {
					q.seen[w.Field("owner").Text] = true
				}
			}
		})
	}
}

// pass releases the lock, and adds the late waiters while the early ones take their turns.
func (q *lockQueue) pass() {
	q.as("first", 0, func(u user) { u.expectPositive("UNLOCK %s first", q.names[0]) })
	q.join(earlyWaiters, queuedWaiters)
}

// contendedWrites each increment two keys in different partitions.
var contendedWrites = map[string]func(u user, a, b string){
	"multi":    incrementInMulti,
	"script":   incrementInScript,
	"pipeline": func(u user, a, b string) { u.do("INCR %[1]s; INCR %[2]s; INCRBY %[1]s 0; INCRBY %[2]s 0", a, b) },
	"leader": func(u user, a, b string) {
		for _, key := range []string{a, b} {
			u.do("EVAL return(redis.call('INCR',KEYS[1])) 1 %s", key)
		}
	},
	"begin": func(u user, a, b string) {
		u.ok("Txn", u.pool.Txn(u.ctx, func(tx *client.Tx) error {
			_, first := tx.Do(u.ctx, "INCR", a)
			_, second := tx.Do(u.ctx, "INCR", b)
			return errors.Join(first, second)
		}))
	},
	"pessimistic": func(u user, a, b string) {
		for {
			_, err := u.try(fmt.Sprintf("BEGIN PESSIMISTIC TIMEOUT 120000; INCR %s; INCR %s; COMMIT", a, b))
			if err == nil || !strings.HasPrefix(err.Error(), "CONFLICT") { // An older transaction may preempt this one.
				u.ok("BEGIN PESSIMISTIC", err)
				return
			}
		}
	},
	"mixed": func(u user, a, b string) {
		switch u.name[len(u.name)-1] {
		case '0':
			incrementInMulti(u, a, b)
		case '1':
			incrementInScript(u, a, b)
		default:
			u.do("INCR %s", a)
			u.do("MGET %s %s", a, b)
			u.do("INCR %s", b)
		}
	},
}

func incrementInMulti(u user, a, b string) { u.do("MULTI; INCR %s; INCR %s; EXEC", a, b) }

func incrementInScript(u user, a, b string) {
	u.do("EVAL return{redis.call('INCR',KEYS[1]),redis.call('INCR',KEYS[2])} 2 %s %s", a, b)
}

// increment runs a write through all nodes at once, and checks that each run has taken effect once.
func (c *contention) increment(name string, write func(u user, a, b string)) {
	keys := c.names(name)[1:]
	var writers sync.WaitGroup
	for i := range c.members {
		writers.Go(func() {
			c.as(name, i, func(u user) {
				for range contentionRounds {
					write(u, keys[0], keys[1])
				}
			})
		})
	}
	writers.Wait()
	c.as(name, 0, func(u user) {
		for _, key := range keys {
			if got, want := u.do("GET %s", key).Text, fmt.Sprint(contentionRounds*len(c.members)); got != want {
				c.t.Errorf("%s is %q, want %s", key, got, want)
			}
		}
	})
}

// sellBesideAWriter runs the pessimistic sale of the guide through a node, while a client of the next node increments
// the stock without a pause. That writer must not take the locks away.
func (c *contention) sellBesideAWriter(node int) {
	names := c.names(fmt.Sprint("sale.", node))
	c.as("seller", node, func(u user) {
		token := u.do("LOCK %s seller 600000", names[2]).Int
		selling, stop := context.WithCancel(c.ctx)
		defer stop()
		c.running.Go(func() {
			c.as("supplier", node+1, func(u user) {
				for clock.Pause(selling, 20*time.Millisecond) {
					_, err := u.pool.Do(u.ctx, "INCR", names[0]) // Only a known library waits for the grace.
					u.ok("INCR", err)
				}
			})
		})
		for range contentionRounds {
			u.do("BEGIN PESSIMISTIC; GET %[1]s; DECR %[1]s; SEQNEXT %[2]s; KSET %[2]s paid IFHELD %[3]s %[4]d; COMMIT", names[0], names[1], names[2], token)
		}
	})
}

// popInOrder checks that blocked clients get the elements of a list in the order in which they have blocked.
func (c *contention) popInOrder() {
	keys := c.names("jobs")
	for i := range earlyWaiters {
		c.running.Go(func() {
			c.as("consumer", i, func(u user) {
				if got := u.do("BLMOVE %s %s LEFT RIGHT 0", keys[0], keys[1]).Text; got != fmt.Sprint(i) {
					c.t.Errorf("consumer %d got the element %q", i, got)
				}
			})
		})
		time.Sleep(5 * time.Second)
	}
	c.as("producer", 0, func(u user) { u.do("RPUSH %s 0 1 2 3", keys[0]) })
}
