package daemon

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup/simnet"
)

const (
	contenders       = 18
	contendingRounds = 5
	contendingCalls  = contenders * contendingRounds
)

// Contended transactions of all nodes share commits. The tags {a} and {b} are in two partitions. The parts
// share their cluster, which costs more to start than to test.
func TestContendedTransactions(t *testing.T) {
	longtest.SkipIfQuick(t)
	cfg := config.Default()
	cfg.Partitions = 4
	simulate(t, cfg, 3, func(s *simulated) {
		if r := s.Nodes[0].Router(); r.Partition(op.Key([]byte("a"))) == r.Partition(op.Key([]byte("b"))) {
			t.Fatal("a and b are in one partition")
		}
		testContendedMulti(s)
		testContendedScripts(s)
		testContendedMoves(s)
		testContendedSequence(s)
		testContendedPipelines(s)
		testContendedPreconditions(s)
		testContendedMessages(s)
		testContendedEvents(s)
		s.expect(0, "0", "EXISTS {a}denied")
		for _, server := range s.servers[:3] {
			for _, top := range server.coord.ContendedKeys(100) {
				if strings.HasPrefix(top.Key, "receipt:") {
					t.Errorf("%q is listed as a contended key", top.Key)
				}
			}
		}
	})
}

// contend lets clients of all nodes make rounds of calls, each of which has the given number of commands that
// write. On each node, a quarter of these must share commits, and a call must take few log entries. setup may be nil.
func (s *simulated) contend(what string, commands int, setup, call func(c *pipeClient, i int)) {
	s.t.Helper()
	var clients []*pipeClient
	for i := range contenders {
		c := s.dial(i % 3)
		defer c.Close()
		clients = append(clients, c)
		if setup != nil {
			setup(c, i)
		}
	}
	var shared [3]uint64
	for node := range shared {
		shared[node] = s.servers[node].coord.Stats().Shared
	}
	before := s.logEntries()
	var all sync.WaitGroup
	for i, c := range clients {
		all.Go(func() {
			for range contendingRounds {
				call(c, i)
			}
		})
	}
	all.Wait()
	for node := range shared {
		if n := int(s.servers[node].coord.Stats().Shared - shared[node]); n < commands*contendingCalls/3/4 {
			s.t.Errorf("%s: %d of the %d commands of node %d have shared a commit", what, n, commands*contendingCalls/3, node)
		}
	}
	if entries := s.logEntries() - before; entries > 4*contendingCalls {
		s.t.Errorf("%s: %d calls took %d log entries", what, contendingCalls, entries)
	}
}

// replySet collects replies of which each must occur once.
type replySet struct{ seen sync.Map }

func (r *replySet) add(c *pipeClient, reply string) {
	if _, twice := r.seen.LoadOrStore(reply, true); twice {
		c.t.Errorf("node %d: a second client got the reply %q", c.node, reply)
	}
}

// Each block has its own database, protocol version and failing command.
func testContendedMulti(s *simulated) {
	var counts replySet
	s.contend("MULTI", 1, func(c *pipeClient, i int) {
		c.do("SELECT 1", "RPUSH {a}list# x", "SELECT 0", fmt.Sprint("HELLO ", 2+i%2))
	}, func(c *pipeClient, i int) {
		replies := c.try("SELECT 0", "MULTI", "INCR {b}multi", "HGETALL {a}missing", "SELECT 1", "INCR {a}list#", "INCR {a}own#", "EXEC")
		parts := replies[7].Parts
		if len(parts) != 5 || parts[1].Kind != "*%"[i%2] || !strings.HasPrefix(parts[3].Err(), "WRONGTYPE") {
			s.t.Errorf("client %d: EXEC returned %s", i, plain(replies[7]))
			return
		}
		counts.add(c, plain(parts[0]))
		c.want(plain(parts[4]), "GET {a}own#")
	})
	s.expect(0, fmt.Sprint(contendingCalls), "GET {b}multi")
}

// A script runs with the permissions of its own user, also for a key that it has not declared.
func testContendedScripts(s *simulated) {
	admin := s.dial(0)
	defer admin.Close()
	admin.do("ACL SETUSER app on nopass ~{a}script ~{b}script +@all")
	script := admin.loadScript("if ARGV[1] == 'deny' then redis.call('set', '{a}denied', 1) end " +
		"if ARGV[1] == 'raise' then return redis.error_reply('MINE ' .. ARGV[2]) end " +
		"return {redis.call('incr', KEYS[1]), redis.call('incr', KEYS[2]), ARGV[2]}")
	time.Sleep(time.Second) // for the other nodes to learn of the user
	var counts replySet
	s.contend("scripts", 1, func(c *pipeClient, i int) {
		if i%2 == 0 {
			c.do("AUTH app any")
		}
	}, func(c *pipeClient, i int) {
		mode := map[int]string{0: "deny", 1: "raise"}[i]
		reply := c.try(script + ` 2 {a}script {b}script "` + mode + `" #`)[0]
		words := strings.Fields(plain(reply))
		switch {
		case mode == "deny" && strings.Contains(reply.Err(), "No permissions"):
		case mode == "raise" && reply.Err() == c.expand("MINE #"):
		case mode == "" && len(words) == 3 && words[0] == words[1] && words[2] == c.expand("#"):
			counts.add(c, words[0])
		default:
			s.t.Errorf("client %d: the script returned %s", i, plain(reply))
		}
	})
	admin.want(contendingCalls-2*contendingRounds, "GET {b}script")
	s.expect(0, "{a}denied", "ACL LOG")
}

func testContendedMoves(s *simulated) {
	var jobs []string
	for i := range contendingCalls {
		jobs = append(jobs, fmt.Sprint("job", i))
	}
	s.expect(0, fmt.Sprint(contendingCalls), "RPUSH {a}waiting "+strings.Join(jobs, " "))
	var moved replySet
	s.contend("LMOVE", 1, nil, func(c *pipeClient, i int) {
		moved.add(c, plain(c.do([]string{"LMOVE {a}waiting {b}active LEFT RIGHT", "BLMOVE {a}waiting {b}active LEFT RIGHT 10"}[i%2])))
	})
	if got := s.reply(1, "LRANGE {b}active 0 -1"); got != strings.Join(jobs, " ") {
		s.t.Errorf("the destination has %s", got)
	}
}

// A client that repeats its idempotency key gets its first number again.
func testContendedSequence(s *simulated) {
	admin := s.dial(0)
	defer admin.Close()
	script := admin.loadScript("redis.call('incr', KEYS[1]) return redis.call('seqnext', '{b}ids', 'IDEM', ARGV[1])")
	var ids replySet
	var first [contenders]string
	s.contend("SEQNEXT", 1, nil, func(c *pipeClient, i int) {
		id := plain(c.do(script + " 1 {a}invoices #"))
		if first[i] == "" {
			first[i] = id
			ids.add(c, id)
		}
		if id != first[i] {
			s.t.Errorf("client %d got the number %s after %s", i, id, first[i])
		}
	})
	admin.want(contenders+1, "SEQNEXT {b}ids")
}

// The commands of a pipeline see each other's writes, and one that fails does not stop the others.
func testContendedPipelines(s *simulated) {
	// This also makes the keys contended on every node. The pipelines of one node could finish without meeting others.
	s.contend("MSET", 1, nil, func(c *pipeClient, _ int) { c.do("MSET {a}p 0 {b}q 0") })
	var counts replySet
	s.contend("pipelines", 4, nil, func(c *pipeClient, i int) {
		replies := c.try("INCR {a}p", "SET {b}p #", "LPUSH {a}p x", "GET {b}p", "INCR {b}q", "SET {a}p# v PX 100000", "PTTL {a}p#", "INCR {b}q")
		number := func(k int) int {
			n, _ := strconv.Atoi(plain(replies[k]))
			return n
		}
		if !strings.HasPrefix(replies[2].Err(), "WRONGTYPE") || number(3) == 0 || number(6) < 90000 || number(6) > 100000 || number(7) <= number(4) {
			s.t.Errorf("client %d: the replies are %s", i, plain(&resp.Reply{Kind: '*', Parts: replies}))
		}
		counts.add(c, plain(replies[0]))
	})
	s.expect(0, fmt.Sprint(contendingCalls, " ", 2*contendingCalls), "MGET {a}p {b}q")
}

// A block with PUBLISH shares commits too. Each message is sent once, and its count keeps its place in the reply.
func testContendedMessages(s *simulated) {
	subscriber := s.dial(2)
	defer subscriber.Close()
	subscriber.do("SUBSCRIBE news")
	time.Sleep(time.Second) // for the other nodes to learn of it
	var messages, counts replySet
	var listening sync.WaitGroup
	listening.Go(func() {
		_ = subscriber.SetReadDeadline(time.Now().Add(time.Minute))
		for i := range contendingCalls {
			message, err := resp.ReadReply(subscriber.in)
			if err != nil {
				s.t.Errorf("message %d: %v", i, err)
				return
			}
			messages.add(subscriber, message.Parts[2].Text)
		}
	})
	var sent atomic.Int64
	s.contend("messages", 1, nil, func(c *pipeClient, _ int) {
		reply := c.do("MULTI", fmt.Sprint("PUBLISH news ", sent.Add(1)), "MSET {a}m x {a}n y", "PUBLISH unheard m", "MGET {a}m {a}n", "INCR {b}news", "EXEC")
		count, ok := strings.CutPrefix(plain(reply), "1 OK 0 x y ")
		if !ok || len(reply.Parts) != 5 {
			s.t.Errorf("EXEC returned %s", plain(reply))
		}
		counts.add(c, count)
	})
	listening.Wait()
	s.expect(0, fmt.Sprint(contendingCalls), "GET {b}news")
}

// Each transaction of a shared commit publishes its own keyspace events, in the order of its commands.
func testContendedEvents(s *simulated) {
	subscriber := s.dial(2)
	defer subscriber.Close()
	subscriber.do("CONFIG SET notify-keyspace-events KA")
	subscriber.do("SUBSCRIBE __keyspace@0__:{b}watched")
	time.Sleep(time.Second) // for the other nodes to learn of both
	var events []string
	var listening sync.WaitGroup
	listening.Go(func() {
		_ = subscriber.SetReadDeadline(time.Now().Add(time.Minute))
		for range 2 * contendingCalls {
			message, err := resp.ReadReply(subscriber.in)
			if err != nil {
				return
			}
			events = append(events, message.Parts[2].Text)
		}
	})
	s.contend("events", 1, nil, func(c *pipeClient, _ int) {
		c.do("MULTI", "INCR {a}events", "SET {b}watched 1", "APPEND {b}watched 2", "EXEC")
	})
	listening.Wait()
	if !slices.Equal(events, slices.Repeat([]string{"set", "append"}, contendingCalls)) {
		s.t.Errorf("the events are %s", events)
	}
}

// A shared commit can wait for a latch without a limit. Its clients must not keep their node from stopping, whether that
// node runs the commit or has sent it to the leader of the meta group.
func TestShutdownEndsSharedCommits(t *testing.T) {
	cfg := config.Default()
	cfg.Partitions = 4
	for offset := range 2 {
		simulate(t, cfg, 3, func(s *simulated) {
			lines := []string{"MULTI", "INCR a", "INCR b", "EXEC"}
			meta := s.AwaitLeader(fsm.Meta)
			stopping, holder := (meta+offset)%3, (meta+2)%3
			leads := fmt.Sprint("PARTITION LEADER ", s.Nodes[0].Router().Partition(op.Key([]byte("a"))), " n", holder)
			s.expect(holder, "OK", leads) // A change of its leader would end the latch.
			s.contend("MULTI", 1, nil, func(c *pipeClient, _ int) { c.do(lines...) })
			latch := &op.KeyLatch{Txn: clustertest.Now(s.t, s.Nodes[holder]), Names: []op.Name{op.Key([]byte("a"))}}
			var running sync.WaitGroup
			var stopped atomic.Bool
			running.Go(func() {
				for end := time.Now().Add(time.Minute); !stopped.Load() && time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
					s.Nodes[holder].Router().Do(s.t.Context(), []op.Op{latch})
				}
			})
			time.Sleep(100 * time.Millisecond)
			c := s.dial(stopping)
			defer c.Close()
			running.Go(func() { c.try(lines...) })
			time.Sleep(time.Second)
			began := time.Now()
			s.stop(stopping)
			if took := time.Since(began); took < cfg.ShutdownTimeout || took > cfg.ShutdownTimeout+5*time.Second {
				s.t.Errorf("with offset %d from the meta leader, the node stopped after %v", offset, took)
			}
			stopped.Store(true)
			running.Wait()
		})
	}
}

// Between distant nodes, a busy range has some intent all the time, and a hot key most of the time. Other commands on
// them must still finish.
func TestTransactionsStarveNoCommand(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	cfg := config.Default()
	cfg.Partitions = 2
	simulate(t, cfg, 3, func(s *simulated) {
		s.Net.SetFaults(simnet.Faults{Latency: 5 * time.Millisecond, DelayMax: 10 * time.Millisecond})
		var writers sync.WaitGroup
		var done atomic.Bool
		for i := range 12 {
			c := s.dial(i % 3)
			defer c.Close()
			writers.Go(func() {
				for n := 0; !done.Load(); n++ {
					c.do([]string{"MSET a 1 b 1", fmt.Sprintf("MSET {a}%d:%d 1 {b}%[1]d:%[2]d 1", i, n%3)}[i%2])
				}
			})
		}
		defer writers.Wait()
		defer done.Store(true)
		time.Sleep(time.Second) // The writers fall out of step.
		for _, command := range []string{"SCAN 0 COUNT 100", "KEYS *", "DBSIZE", "KPREFIX {", "RANDOMKEY", "GET b", "MGET a b", "INCR b"} {
			var readers sync.WaitGroup
			for node := range 3 {
				readers.Go(func() {
					c := s.dial(node)
					defer c.Close()
					for range 3 {
						c.do(command)
					}
				})
			}
			readers.Wait()
		}
	})
}

// Each block writes under a lock or on a lease of its own client. One client has lost its lock.
func testContendedPreconditions(s *simulated) {
	options := make([]string, contenders)
	s.contend("preconditions", 1, func(c *pipeClient, i int) {
		options[i] = "IFHELD fence# " + plain(c.do("LOCK fence# me 60000"))
		if i%3 == 2 {
			options[i] = "LEASE " + plain(c.do("LEASE GRANT 60000"))
		}
		if i == 0 {
			c.do("UNLOCK fence# me")
		}
	}, func(c *pipeClient, i int) {
		reply := c.do("MULTI", "KSET {a}fenced# v "+options[i], "INCR {b}fenced", "EXEC")
		if len(reply.Parts) != 2 || reply.Parts[0].Nil() != (i == 0) {
			s.t.Errorf("client %d: EXEC returned %s", i, plain(reply))
		}
	})
	s.expect(0, fmt.Sprint(contendingCalls), "GET {b}fenced")
}
