package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/cluster/status/keyspace"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
	"kahuna/internal/redis/pubsub"
	"kahuna/mvcc"
)

func TestInfoKeyCounters(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	for _, line := range []string{
		"SET s v", "HSET h f v", "RPUSH l v", "INCR n", "DEL none", "LOCKINFO s", "SCAN 0", // no lookups
		"GET s", "GET none", "MGET s none none", "HGET h other", "HGETALL none", "LLEN l", "EXISTS s", "TTL none",
		"MULTI", "GET s", "SET s w", "GET none", "EXEC",
		"EVAL return(redis.call('GET',KEYS[1])) 1 s",
	} {
		c.do(t, line)
	}
	r.Changed([]mvcc.Change{
		{Name: op.Key([]byte("deleted")), WasExpireAt: 5, Record: mvcc.Record{TS: 5, Deleted: true}},
		{Name: op.Key([]byte("replaced")), WasExpireAt: 5, Record: mvcc.Record{TS: 6}},
		{Name: op.Key([]byte("early")), WasExpireAt: 5, Record: mvcc.Record{TS: 4, Deleted: true}},
		{Name: op.Name{Space: op.SpaceIdem}, WasExpireAt: 5, Record: mvcc.Record{TS: 6, Deleted: true}},
	})
	if got := c.do(t, "INFO stats"); !strings.Contains(got, "expired_keys:2\r\nkeyspace_hits:7\r\nkeyspace_misses:6\r\n") {
		t.Errorf("got %q", got)
	}
	c.do(t, "CONFIG RESETSTAT")
	if got := c.do(t, "INFO stats"); !strings.Contains(got, "expired_keys:0\r\nkeyspace_hits:0\r\nkeyspace_misses:0\r\n") {
		t.Errorf("after a reset: %q", got)
	}
}

// The main port describes the cluster, and the cluster port describes the node.
func TestScopeOfEachPort(t *testing.T) {
	r := newFixture(command.Limits{})
	net := rpctest.NewNetwork("here", "there")
	here, relay := pubsub.Connect(net.Start("here"))
	defer relay.Close()
	there, relay := pubsub.Connect(net.Start("there"))
	defer relay.Close()
	for _, kind := range []pubsub.Kind{pubsub.Channel, pubsub.Pattern, pubsub.Shard} {
		there.Subscriber(nil).Subscribe(kind, []byte("c"))
	}
	r.options.Hub, r.options.Backend = here, fixedKeyspace{r.fake, r.clock.UnixMilli() + 1500}
	r.Handler = NewHandler(r.options)
	r.docs.add(r.Handler)
	main, cluster := r.client(1, 2), r.client(2, 2)
	cluster.s.Conn.Cluster = true
	for line, want := range map[string][2]string{
		"PUBSUB CHANNELS":      {"*1\r\n$1\r\nc\r\n", "*0\r\n"},
		"PUBSUB SHARDCHANNELS": {"*1\r\n$1\r\nc\r\n", "*0\r\n"},
		"PUBSUB NUMSUB c":      {":1\r\n", ":0\r\n"},
		"PUBSUB SHARDNUMSUB c": {":1\r\n", ":0\r\n"},
		"PUBSUB NUMPAT":        {":1\r\n", ":0\r\n"},
		"INFO keyspace":        {"db0:keys=3,expires=2,avg_ttl=1500\r\n", "db0:keys=1,expires=0,avg_ttl=0\r\n"},
	} {
		for i, c := range []*client{main, cluster} {
			if got := c.do(t, line); !strings.Contains(got, want[i]) {
				t.Errorf("%s on port %d: got %q, want %q", line, i, got, want[i])
			}
		}
	}
}

type fixedKeyspace struct {
	command.Backend
	expiry int64
}

func (b fixedKeyspace) Keyspace(ledOnly bool) keyspace.Totals {
	if ledOnly {
		return keyspace.Totals{{Keys: 1}}
	}
	return keyspace.Totals{{Keys: 3, Expiring: 2, MeanExpiry: b.expiry}}
}
