package daemon

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/cursor"
	"kahuna/internal/redis/pubsub"
	"kahuna/txn/coord"
)

// Transactions and scripts publish Redis's events, however they are committed.
func TestTransactionEvents(t *testing.T) {
	longtest.SkipIfShort(t)
	for name, c := range map[string]struct {
		partitions int
		shipped    bool
	}{"at the leader": {1, true}, "on a snapshot": {1, false}, "two phases": {4, true}} {
		t.Run(name, func(t *testing.T) {
			dir := disktest.Dir(t)
			synctest.Test(t, func(t *testing.T) {
				var k kahunaNode
				cfg := clustertest.Config(dir, c.partitions)
				cfg.OnChanges = k.changed
				n := clustertest.Open(t, cfg)
				defer clustertest.Close(t, n)
				o := coord.DefaultOptions()
				if c.shipped {
					o.Shipper = n.Shipper()
				}
				co := coord.New(n.Router(), o)
				defer co.Close()
				hub := pubsub.New(nil)
				h := commands.NewHandler(commands.Options{
					Backend: backend{co, n, func() command.NodeInfo { return command.NodeInfo{} }},
					Now:     time.Now, Rand: rand.Uint64, After: time.After, Hub: hub, Cursors: cursor.New(cursor.DefaultLimit),
					Scripts: commands.ScriptOptions{Store: meta.NewScripts(n.Meta())},
					Auth:    auth.Options{Store: n.Meta(), Secret: secureRandom, Member: n.Meta().HasState},
				})
				if c.shipped {
					co.Serve(h.Execute)
				}
				h.SetEvents("KAn")
				k.handler.Store(h)
				testTransactionEvents(t, converse(t, h), hub, c.partitions == 1)
			})
		})
	}
}

func testTransactionEvents(t *testing.T, c *conversation, hub *pubsub.Hub, onePartition bool) {
	var mu sync.Mutex
	var got []string
	var lost atomic.Bool
	s := hub.Subscriber(func(m *pubsub.Message, _ []byte) {
		mu.Lock()
		defer mu.Unlock()
		got = append(got, strings.TrimPrefix(string(m.Channel), "__keyspace@0__:")+":"+string(m.Payload))
	})
	s.OnLoss = func() { lost.Store(true) }
	s.Subscribe(pubsub.Pattern, []byte("__keyspace@0__:*"))

	for _, step := range []struct{ lines, want string }{
		{"MULTI; SET a 1; HINCRBY b f 1; INCR a; HDEL b f; EXEC", "a:new a:set b:new b:hincrby a:incrby b:hdel b:del"},
		{`EVAL "redis.call('append', 'a', 1) redis.call('hincrbyfloat', 'b', 'f', 1) redis.call('expire', 'a', 99)" 2 a b`,
			"a:append b:new b:hincrbyfloat a:expire"},
		{`EVAL "redis.call('del', 'a') redis.call('rpush', 'a', 1) redis.call('lpop', 'a')" 1 a`, "a:del a:new a:rpush a:lpop a:del"},
		{"RENAME b a; COPY a b", "b:rename_from a:new a:rename_to b:new b:copy_to"},
		{"BEGIN; HSET a f 2; INCR a; DEL b; COMMIT", ""},
		{"BEGIN; HSET a f 2; DEL b; COMMIT", "a:hset b:del"},
		{"BEGIN; DEL a; ROLLBACK", ""},
		{"PEXPIRE a 1; pause; MULTI; SADD a x; SET b 1 PX 1; EXEC; pause; INCR b",
			"a:expire a:expired a:new a:sadd b:new b:set b:expire b:expired b:new b:incrby"},
		{`PEXPIRE a 1; pause; EVAL "redis.call('zadd', 'a', 1, 'x') redis.call('del', 'b')" 2 a b`, "a:expire a:expired a:new a:zadd b:del"},
	} {
		for line := range strings.SplitSeq(step.lines, "; ") {
			if line == "pause" {
				time.Sleep(5 * time.Millisecond)
			} else {
				c.do(line)
			}
		}
		time.Sleep(time.Second)
		want := strings.Fields(step.want)
		mu.Lock()
		if !onePartition { // Only the events of each key are ordered.
			byKey := func(a, b string) int { return int(a[0]) - int(b[0]) }
			slices.SortStableFunc(got, byKey)
			slices.SortStableFunc(want, byKey)
		}
		if !slices.Equal(got, want) || lost.Load() {
			t.Errorf("%s:\ngot  %q\nwant %q", step.lines, got, want)
		}
		got = nil
		mu.Unlock()
	}

	c.expect(`EVAL "for i = 1, 20000 do redis.call('incrbyfloat', 'b', 1) end return redis.call('del', 'a')" 2 a b`, ":1")
	time.Sleep(time.Second)
	if !lost.Load() {
		t.Error("the subscriber stays connected after more events than a write can carry")
	}
}
