package importer

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/commands/scripttest"
)

// These tests read a real Redis. Another is their target; tests/e2e imports into Kahuna.

// redis is a running redis-server.
type redis struct {
	t    *testing.T
	addr string
	*client.Client
}

func startRedis(t *testing.T, flags ...string) redis {
	addr := scripttest.Redis(t, flags...)
	r := redis{t, addr, client.New(client.Options{Addrs: []string{addr}})}
	t.Cleanup(r.Close)
	return r
}

func (r redis) must(args ...string) client.Reply {
	r.t.Helper()
	reply, err := r.Do(r.t.Context(), args...)
	if err != nil {
		r.t.Fatalf("%q: %v", args, err)
	}
	return reply
}

// await repeats a command until its reply contains a text.
func (r redis) await(want string, args ...string) {
	r.t.Helper()
	for limit := time.Now().Add(2 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		reply, _ := r.Do(r.t.Context(), args...)
		if strings.Contains(reply.Text, want) {
			return
		}
		if time.Now().After(limit) {
			r.t.Fatalf("%q stays %q", args, reply.Text)
		}
	}
}

func (r redis) importFrom(source redis, o Options) (*Report, error) {
	o.Source.Addrs, o.Target.Addrs = []string{source.addr}, []string{r.addr}
	o.Timeout, o.Restarting = time.Minute, func(error) {}
	if o.Progress == nil {
		o.Progress = func(*Report) {}
	}
	return Run(r.t.Context(), o)
}

func TestWarningsFromRedis(t *testing.T) {
	from, to := startRedis(t, "--enable-debug-command", "yes"), startRedis(t, "--enable-debug-command", "yes")
	from.must("PFADD", "visitors", "a", "b")
	from.must("SET", "text", "HYLL is how this sentence begins")
	from.must("ZADD", "times", "1767225600000", "a")
	from.must("GEOADD", "one place", "-70.5", "-33.5", "a")
	from.must("EVAL", "for i = 1, 1000 do redis.call('geoadd', 'places', i / 10, i / 20, 'place' .. i) end", "0")
	from.must("FUNCTION", "LOAD", "#!lua name=library\nredis.register_function('one', function() return 1 end)")
	r, err := to.importFrom(from, Options{})
	if err != nil {
		t.Fatal(err)
	}
	for warning, want := range map[string]int64{warningHyperLogLog: 1, warningGeo: 2, warningFunctions: 1} {
		if got := r.Warnings[warning]; got == nil || got.Count != want {
			t.Errorf("%s: got %v, want %d", warning, got, want)
		}
	}
	if got, want := to.must("DEBUG", "DIGEST").Text, from.must("DEBUG", "DIGEST").Text; got != want {
		t.Errorf("the target's digest is %s, want %s", got, want)
	}
}

func TestRedisCluster(t *testing.T) {
	var nodes [3]redis // two masters and a replica of the first
	for i := range nodes {
		bus := scripttest.FreePort(t)
		nodes[i] = startRedis(t, "--cluster-enabled", "yes", "--cluster-port", bus, "--repl-diskless-sync-delay", "0")
		nodes[i].must("CLUSTER", "SET-CONFIG-EPOCH", fmt.Sprint(i+1))
		nodes[i].must("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+cluster|slots", "+cluster|nodes")
		host, port, _ := net.SplitHostPort(nodes[i].addr)
		for _, other := range nodes[:i] {
			other.must("CLUSTER", "MEET", host, port, bus)
		}
	}
	nodes[0].must("CLUSTER", "ADDSLOTSRANGE", "0", "8191")
	nodes[1].must("CLUSTER", "ADDSLOTSRANGE", "8192", "16383")
	nodes[2].await("OK", "CLUSTER", "REPLICATE", nodes[0].must("CLUSTER", "MYID").Text)
	for _, n := range nodes {
		n.await("cluster_state:ok", "CLUSTER", "INFO")
	}
	const keys = 50
	for i := range keys {
		name, owner := fmt.Sprint("key", i), nodes[0]
		if owner.must("CLUSTER", "KEYSLOT", name).Int > 8191 {
			owner = nodes[1]
		}
		owner.must("SET", name, "value")
	}
	to := startRedis(t)
	withoutInfo := Options{Source: client.Options{User: "reader", Password: "secret"}, OneDatabase: true}
	for i, seed := range nodes {
		for _, o := range []Options{{}, withoutInfo} {
			to.must("FLUSHALL")
			if _, err := to.importFrom(seed, o); err != nil || to.must("DBSIZE").Int != keys {
				t.Errorf("from node %d as %q: %d keys, %v", i, o.Source.User, to.must("DBSIZE").Int, err)
			}
		}
	}
}
