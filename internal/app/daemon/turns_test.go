package daemon

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
)

// In these tests, the tags a and b are in different partitions.

// A consumer's attempt waits for a pessimistic transaction. The consumer takes nothing if it has ended meanwhile.
func TestConsumerEndsWhileItWaitsForItsTurn(t *testing.T) {
	simulate(t, configWith(t, "partitions", "2"), 1, func(s *simulated) {
		const read = "XREADGROUP GROUP g first BLOCK 0 NOACK STREAMS "
		c, admin := s.dial(0), s.dial(0)
		for _, streams := range []string{"{a}s >", "{a}s {a}t > >", "{a}s {b}t > >"} {
			for _, event := range []string{"nothing", "disconnect", "revocation"} {
				for _, key := range []string{"{a}s", "{a}t", "{b}t"} {
					c.do("DEL "+key, "XGROUP CREATE "+key+" g 0 MKSTREAM")
				}
				admin.do("ACL SETUSER worker on >secret ~* +@all")
				c.do("BEGIN PESSIMISTIC", "XADD {a}s * order 1")
				var gone atomic.Bool
				reply := make(chan string)
				go func() { reply <- serveOnce(s, 0, &gone, "AUTH worker secret", read+streams) }()
				time.Sleep(300 * time.Millisecond)
				gone.Store(event == "disconnect")
				if event == "revocation" {
					admin.do("ACL SETUSER worker -xreadgroup")
				}
				c.do("COMMIT")
				got := <-reply
				taken := c.do("XREADGROUP GROUP g next STREAMS {a}s >").Nil()
				if want := event == "nothing"; taken != want || strings.Contains(got, "order") != want {
					t.Errorf("%s after %s: the entry was taken: %v, and the reply is %q", streams, event, taken, got)
				}
			}
		}
	})
}

// A push wakes the consumer, whose move then waits for the transaction that has locked its destination.
func TestConsumerIsUnblockedWhileItWaitsForItsTurn(t *testing.T) {
	simulate(t, configWith(t, "partitions", "2"), 3, func(s *simulated) {
		for i := range 6 {
			through, destination := i%3, []string{"{a}m", "{b}m"}[i%2]
			producer, locker, consumer := s.dial(through), s.dial(through), s.dial(through)
			id := plain(consumer.do("CLIENT ID"))
			var running sync.WaitGroup
			running.Go(func() { consumer.want("nil", "BLMOVE {a}l "+destination+" LEFT LEFT 0") })
			time.Sleep(time.Second)
			locker.do("BEGIN PESSIMISTIC", "LLEN "+destination)
			producer.do("RPUSH {a}l x")
			time.Sleep(300 * time.Millisecond)
			producer.want(1, "CLIENT UNBLOCK "+id)
			locker.do("ROLLBACK")
			running.Wait()
			producer.want("x", "LPOP {a}l")
		}
	})
}

// A fenced commit has an intent on the key and checks the lock. Its rivals have one on the lock and need the key.
func TestFencedCommitBesideTransactionsThatExtend(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	simulate(t, configWith(t, "partitions", "2"), 3, func(s *simulated) {
		time.Sleep(time.Minute) // The leaders are balanced by then.
		s.Net.SetFaults(simnet.Faults{DelayMax: 2 * time.Millisecond})
		var workers sync.WaitGroup
		for i := range 4 {
			c := s.dial(i % 3)
			fence := " v IFHELD {b}workers " + plain(c.do("LOCK {b}workers # 600000 PERMITS 4"))
			workers.Go(func() {
				for range 100 {
					began := time.Now()
					switch i {
					case 0:
						c.try("BEGIN", "KSET {a}total"+fence, "COMMIT") // It may conflict on the key.
					case 1:
						c.do("BEGIN", "KSET {a}own"+fence, "COMMIT")
					default:
						c.do("MULTI", fmt.Sprint("SET {a}total ", i), "LOCKEXTEND {b}workers # 600000", "EXEC")
					}
					if took := time.Since(began); took > 1500*time.Millisecond {
						t.Errorf("a transaction of worker %d took %v", i, took)
						return
					}
					time.Sleep(10 * time.Millisecond)
				}
			})
		}
		workers.Wait()
	})
}

// betweenDistantSites runs a test with round trips of 200 ms.
func betweenDistantSites(t *testing.T, test func(s *simulated, leader int)) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t), 3, func(s *simulated) {
		s.Net.SetFaults(simnet.Faults{Latency: 100 * time.Millisecond})
		time.Sleep(10 * time.Second)
		test(s, s.AwaitLeader(1))
	})
}

// A writer gives a transaction more time only if it is the cluster that holds the transaction up.
func TestStalledTransactionHasNoGrace(t *testing.T) {
	longtest.SkipIfQuick(t)
	for name, stall := range map[string]func(s *simulated, c *pipeClient){
		"hung client": func(*simulated, *pipeClient) {},
		"polling client": func(_ *simulated, c *pipeClient) {
			for range 20 {
				time.Sleep(500 * time.Millisecond)
				c.do("GET k")
			}
		},
		"behind a hung transaction": func(_ *simulated, c *pipeClient) { c.try("GET other") },
		"failed node":               func(s *simulated, c *pipeClient) { s.Net.Down(clustertest.Address(c.node)) },
	} {
		t.Run(name, func(t *testing.T) {
			betweenDistantSites(t, func(s *simulated, leader int) {
				s.dial(leader).do("BEGIN PESSIMISTIC TIMEOUT 15000", "GET other")
				c := s.dial((leader + 1) % 3)
				c.do("BEGIN PESSIMISTIC TIMEOUT 60000", "GET k")
				var stalling sync.WaitGroup
				defer stalling.Wait()
				stalling.Go(func() { stall(s, c) })
				began := time.Now()
				s.dial(leader).do("SET k v")
				if took := time.Since(began); took < time.Second || took > 3*time.Second {
					t.Errorf("the write took %v", took)
				}
			})
		})
	}
}

// A library that times out sends its write again, whereas a shell pipe closes its connection at once.
func TestWriteIsDroppedIfItsClientLeavesDuringAGrace(t *testing.T) {
	longtest.SkipIfQuick(t)
	betweenDistantSites(t, func(s *simulated, leader int) {
		c := s.dial(leader)
		const script = "EVAL return(redis.call('INCR',KEYS[1])) 1 k"
		for i := range 6 {
			through, writes := (leader+i/3)%3, [][]string{{"INCR k"}, {script}, {script, script}}[i%3]
			for leaves, want := range map[time.Duration]int{0: 1, 3 * time.Second: 0, time.Hour: 1} {
				c.do("SET k 0")
				time.Sleep(time.Second)
				lock := &op.PessimisticLock{Txn: clustertest.Now(s.t, s.Nodes[leader]), Names: []op.Name{op.Key([]byte("k"))}, TTLMilli: 20_000, GraceMilli: 5000}
				s.Nodes[leader].Router().Do(s.t.Context(), []op.Op{lock})
				var gone atomic.Bool
				time.AfterFunc(leaves, func() { gone.Store(true) })
				serveOnce(s, through, &gone, append([]string{"CLIENT SETINFO LIB-NAME ioredis"}, writes...)...)
				c.want(want*len(writes), "GET k")
			}
		}
	})
}

func TestWriterGetsTheWholeGraceOrNone(t *testing.T) {
	longtest.SkipIfQuick(t)
	betweenDistantSites(t, func(s *simulated, leader int) {
		const named = "CLIENT SETINFO LIB-NAME "
		type bounds struct{ least, most time.Duration }
		noGrace, fullGrace := bounds{time.Second, 2 * time.Second}, bounds{6 * time.Second, 9 * time.Second}
		for handshake, want := range map[string]bounds{
			named + "redis-py":                          noGrace,
			named + "redis-py;CLIENT PAUSE 10100 WRITE": noGrace,
			named + "go-redis(,go1.26)":                 noGrace,
			named + "jedis":                             noGrace,
			named + "kahuna-cli":                        noGrace,
			named + "other":                             noGrace,
			"PING":                                      noGrace,
			"HELLO 2":                                   noGrace,
			"get k":                                     noGrace,
			"HELLO 2;" + named + "ioredis(app);ping":    fullGrace,
			named + "Lettuce":                           fullGrace,
			named + "node-redis":                        fullGrace,
			named + "kahuna-go;PING":                    fullGrace,
			named + "redis-py(kahuna);CLIENT SETINFO LIB-VER 8": fullGrace,
			"GET k": noGrace,
		} {
			c := s.dial(leader)
			c.do(strings.Split(handshake, ";")...)
			time.Sleep(10 * time.Second)
			lock := &op.PessimisticLock{Txn: clustertest.Now(s.t, s.Nodes[leader]), Names: []op.Name{op.Key([]byte("k"))}, TTLMilli: 20_000, GraceMilli: 5000}
			s.Nodes[leader].Router().Do(s.t.Context(), []op.Op{lock})
			began := time.Now()
			c.do("INCR k")
			if took := time.Since(began); took < want.least || took >= want.most {
				t.Errorf("after %s, the write took %v", handshake, took)
			}
		}
	})
}

// The wake-up goes into a poll that the failed node has left behind.
func TestWaiterOfAFailedNodeLosesItsTurn(t *testing.T) {
	betweenDistantSites(t, func(s *simulated, leader int) {
		victim, c := (leader+1)%3, s.dial(leader)
		c.do("LOCK l first 600000")
		lost := s.dial(victim)
		defer lost.Close()
		go lost.try("LOCK l lost 600000 WAIT 600000")
		time.Sleep(10 * time.Second) // The waiter now only watches.
		s.Net.LoseCancellations()
		s.Net.Isolate(clustertest.Address(victim))
		began := time.Now()
		granted := !c.do("UNLOCK l first", "LOCK l next 600000 WAIT 60000").Nil()
		if took := time.Since(began); !granted || took > blockedKeysBound {
			t.Errorf("the next waiter has the lock after %v: %v", took, granted)
		}
	})
}

// The leader runs the script, and must tell the client's node that it has lost to the transaction.
func TestScriptThatChangesNothingKeepsItsTurn(t *testing.T) {
	simulate(t, configWith(t), 3, func(s *simulated) {
		const incrementIf = "EVAL return(redis.call('GET',KEYS[1])==ARGV[1]and(redis.call('INCR',KEYS[1]))) 1 k "
		for through := range 3 {
			locker, writer := s.dial(0), s.dial(through)
			locker.do("SET k 0")
			time.Sleep(time.Second)
			locker.do("BEGIN PESSIMISTIC", "INCR k")
			var writing sync.WaitGroup
			writing.Go(func() {
				writer.want("nil", incrementIf+"0")
				time.Sleep(100 * time.Millisecond)
				writer.want(2, incrementIf+"1")
			})
			time.Sleep(300 * time.Millisecond)
			locker.do("COMMIT", "BEGIN PESSIMISTIC", "INCR k", "COMMIT")
			writing.Wait()
		}
	})
}
