package daemon

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/cursor"
	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

// withHandlers runs a test on the command handlers of a simulated cluster with one partition.
func withHandlers(t *testing.T, test func(t *testing.T, c *clustertest.Cluster, leader, follower *commands.Handler)) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		var all []*commands.Handler
		for _, n := range c.Nodes {
			h, stop := startHandler(t, n)
			defer stop()
			all = append(all, h)
		}
		leader := c.AwaitLeader(1)
		test(t, c, all[leader], all[(leader+1)%3])
	})
}

// startHandler returns a command handler for a simulated node, and the function that stops it.
func startHandler(t *testing.T, n *node.Node) (_ *commands.Handler, stop func()) {
	o := coord.DefaultOptions()
	o.Shipper = n.Shipper()
	co := coord.New(n.Router(), o)
	h := commands.NewHandler(commands.Options{
		Backend: backend{co, n, func() command.NodeInfo { return command.NodeInfo{} }}, Feed: n.Watch(),
		Now: time.Now, Rand: rand.Uint64, After: time.After, Hub: pubsub.New(nil), Cursors: cursor.New(cursor.DefaultLimit),
		Scripts: commands.ScriptOptions{Store: meta.NewScripts(n.Meta())},
		Auth:    auth.Options{Store: n.Meta(), Secret: secureRandom, Member: n.Meta().HasState},
	})
	var following sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	following.Go(func() { h.Auth().Follow(ctx, func(error) {}) })
	co.Serve(h.Execute)
	return h, func() {
		cancel()
		following.Wait()
		co.Close()
	}
}

// conversation is a session that takes command lines and returns replies with spaces for line ends.
type conversation struct {
	t      *testing.T
	s      *commands.Session
	w      resp.Writer
	pushed resp.Writer
}

func converse(t *testing.T, h *commands.Handler) *conversation {
	c := &conversation{t: t}
	c.s = h.Open(command.Conn{ID: rand.Int64(), Remote: "127.0.0.1:1", Push: func(write func(*resp.Writer)) { write(&c.pushed) }})
	return c
}

func (c *conversation) do(line string) string {
	words, err := scripttest.Words(line)
	if err != nil {
		c.t.Fatal(err)
	}
	var r commands.Request
	for _, word := range words {
		r.Args = append(r.Args, []byte(word))
	}
	c.w.Reset()
	c.s.Serve(c.t.Context(), []commands.Request{r}, &c.w)
	return strings.Join(strings.Fields(string(c.w.Bytes())), " ")
}

// expect takes pairs of a command line and a part of its reply.
func (c *conversation) expect(steps ...string) {
	c.t.Helper()
	for i := 0; i < len(steps); i += 2 {
		if got := c.do(steps[i]); !strings.Contains(got, steps[i+1]) {
			c.t.Errorf("%s: got %q, want %q", steps[i], got, steps[i+1])
		}
	}
}

func TestCommandsRunAtTheLeader(t *testing.T) {
	withHandlers(t, func(t *testing.T, _ *clustertest.Cluster, leader, follower *commands.Handler) {
		c, other, listener := converse(t, follower), converse(t, leader), converse(t, follower)
		listener.do("SUBSCRIBE news")
		c.expect(
			"SELECT 2", "+OK",
			`EVAL "redis.call('publish', 'news', 'once') return redis.call('incr', KEYS[1])" 1 n`, ":1",
			`EVAL "redis.call('select', 3) return redis.call('incr', KEYS[1])" 1 n`, ":1",
			"RENAME n m", "+OK",
			"RENAME n m", "-ERR no such key",
			"MULTI", "+OK", "RENAME m n", "+QUEUED", "SELECT 3", "+QUEUED", "INCR n", "+QUEUED", "EXEC", "*3 +OK +OK :2",
			"MOVE n 2", ":0", "MOVE n 4", ":1", "SELECT 4", "+OK", "COPY n n DB 0", ":1",
			"HELLO 3", "proto", `EVAL "return redis.call('get', KEYS[1])" 1 missing`, "_",
			"WATCH n", "+OK")
		other.expect("GET n", "$1 2", "SELECT 4", "+OK", "INCR n", ":3", "INFO commandstats", "cmdstat_publish:calls=1,")
		c.expect("MULTI", "+OK", "RENAME n m", "+QUEUED", "EXEC", "_", "EXISTS m", ":0")
		if n := strings.Count(string(listener.pushed.Bytes()), "once"); n != 1 {
			t.Errorf("the script's message arrived %d times", n)
		}

		c.expect("ACL SETUSER app on nopass ~app:* +@all", "+OK", "AUTH app any", "+OK",
			`EVAL "return redis.call('incr', KEYS[1])" 1 app:n`, ":1",
			`EVAL "redis.call('get', KEYS[1]) return redis.call('incr', 'n')" 1 app:n`, "No permissions to access a key",
			"ACL LOG", "$3 lua")
		other.expect("GET n", "$1 3", "ACL LOG", "*0")
	})
}

// The leader tells a tracking client's node which keys a shipped command has changed. These handlers
// follow no invalidations, so there is no other source.
func TestOwnWritesAtTheLeaderAreInvalidated(t *testing.T) {
	withHandlers(t, func(t *testing.T, _ *clustertest.Cluster, leader, follower *commands.Handler) {
		const invalidation = " >2 $10 invalidate *1 $1 k"
		c := converse(t, follower)
		c.expect("HELLO 3", "proto", "CLIENT TRACKING ON", "+OK",
			"GET k", "_", `EVAL "return redis.call('incr', 'k')" 1 declared`, ":1"+invalidation,
			"GET k", "1", "RENAME k j", "+OK"+invalidation,
			"GET k", "_", "MULTI", "+OK", "RENAME j k", "+QUEUED", "EXEC", "*1 +OK"+invalidation, "GET k", "1")
		if got := c.do(`EVAL "return redis.call('setnx', KEYS[1], 2)" 1 k`); got != ":0" {
			t.Errorf("a script that changes nothing: %q", got)
		}
		converse(t, leader).expect("INFO commandstats", "cmdstat_incr:calls=1,")
	})
}

// Scripts read the pages that earlier scripts still have in flight.
func TestScriptsOnALargeHash(t *testing.T) {
	withHandlers(t, func(t *testing.T, _ *clustertest.Cluster, leader, follower *commands.Handler) {
		c := converse(t, follower)
		c.expect(`EVAL "for i = 1, 300 do redis.call('hset', KEYS[1], 'old' .. i, string.rep('v', 100)) end return 1" 1 h`, ":1")
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				c := converse(t, []*commands.Handler{leader, follower}[i%2])
				for range 3 {
					c.expect(`EVAL "local n = redis.call('hincrby', KEYS[1], 'n', 1) return redis.call('hset', KEYS[1], 'new' .. n, n)" 1 h`, ":1")
				}
			})
		}
		all.Wait()
		c.expect("HLEN h", ":361")
		converse(t, leader).expect("INFO commandstats", "cmdstat_hincrby:calls=60,")
	})
}

func TestDatabasesAreSeparate(t *testing.T) {
	longtest.SkipIfShort(t)
	withHandlers(t, func(t *testing.T, cluster *clustertest.Cluster, _, follower *commands.Handler) {
		zero, one := converse(t, follower), converse(t, follower)
		var many strings.Builder
		for i := range 300 {
			fmt.Fprintf(&many, " k%d v", i)
		}
		disguised := fmt.Sprintf("%q", op.DB(1).Qualify([]byte("a")))
		start := strings.TrimPrefix(zero.do("TIMESTAMP"), ":")
		zero.expect("MSET"+many.String(), "+OK", `MSET "\xff\xff" last `+disguised+" mine", "+OK", "LOCK l me 60000", ":", "SEQNEXT s", ":1")
		one.expect("SELECT 1", "+OK", "GET a", "$-1", "RANDOMKEY", "$-1", "MSET a 1 k1 2", "+OK", "EXPIRE a 1000", ":1",
			"LOCK l you 60000", ":", "SEQNEXT s", ":1", "LOCKSCAN 0", "*1 $1 l",
			"KEYS k*", "*1 $2 k1", "SCAN 0 MATCH a", "$1 0 *1 $1 a", `KPREFIX "" KEYSONLY`, "$-1 *2 $1 a $2 k1", `KRANGE b "" KEYSONLY`, "*1 $2 k1",
			`KCHANGES "" SINCE `+start, " *3 *4 ", "BEGIN", "", "SET b 1", "+OK", "DBSIZE", ":3", "ROLLBACK", "+OK")
		check := func() {
			one.expect("DBSIZE", ":2")
			zero.expect("DBSIZE", ":302", "INFO keyspace", "db0:keys=302,expires=0,avg_ttl=0 db1:keys=2,expires=1,")
		}
		check()
		zero.expect("KEYS *", "*302 ", `KPREFIX "\xff" KEYSONLY`, "$-1 *2 $10 ", `KCHANGES "\xff" SINCE `+start, " *2 *4 ", "GET "+disguised, "mine")
		child := cluster.Split(0, 1, &op.Position{Slot: 9000})
		time.Sleep(10 * time.Second) // for the Recount
		check()
		cluster.Merge(0, 1, child)
		time.Sleep(10 * time.Second)
		check()
		one.expect("FLUSHDB", "+OK", "DBSIZE", ":0", "SET a 1", "+OK")
		zero.expect("DBSIZE", ":302", "FLUSHDB", "+OK", "DBSIZE", ":0")
		one.expect("DBSIZE", ":1", "CLIENT INFO", " db=1 ", "RESET", "+RESET", "FLUSHALL", "+OK", "SELECT 1", "+OK", "DBSIZE", ":0")
	})
}
