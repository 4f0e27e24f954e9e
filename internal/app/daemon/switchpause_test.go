package daemon

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/net/rpc"
	"kahuna/internal/redis/resp"
	"kahuna/raftgroup/simnet"
)

// withMaster runs a test in which node 0 is the master and node 1 leads.
func withMaster(t *testing.T, latency time.Duration, test func(s *simulated)) {
	simulate(t, sentinelConfig(), 3, func(s *simulated) {
		s.leadAll(1)
		s.Net.SetFaults(simnet.Faults{Latency: latency})
		time.Sleep(3 * time.Second)
		s.wantMaster(0, 0, 1, 2)
		test(s)
	})
}

// onSwitch subscribes at a node's Sentinel port, and returns a channel that is closed at the next announcement.
func (s *simulated) onSwitch(node int) <-chan struct{} {
	events, switched := s.dialSentinel(node), make(chan struct{})
	events.do("SUBSCRIBE +switch-master")
	go func() {
		defer close(switched)
		resp.ReadReply(events.in)
	}()
	return switched
}

// repeatUntilSwitch sends a pipeline to node 0 again and again. Like go-redis, it begins with a command in lower case, and
// closes its connection at the switch. It returns the number of pipelines that got their replies.
func (s *simulated) repeatUntilSwitch(switched <-chan struct{}, pipeline ...string) (completed int) {
	c := s.keep(0, "ping")
	go func() {
		<-switched
		c.Close()
	}()
	for firstError(c.try(pipeline...)[len(pipeline)-1]) == "" {
		completed++
	}
	return completed
}

// A write that takes effect without its reply would be applied again at the new master.
func TestPlannedSwitchLeavesNoWriteUnanswered(t *testing.T) {
	longtest.SkipIfQuick(t)
	stop := func(s *simulated) { s.stop(0) }
	drain := func(s *simulated) { s.keep(1, "NODE DRAIN n0") }
	for name, c := range map[string]struct {
		event      func(s *simulated)
		latency    time.Duration
		subscribes int
	}{
		"stop":                     {stop, 2 * time.Millisecond, 2},
		"stop, own Sentinel":       {stop, 2 * time.Millisecond, 0},
		"stop, distant sites":      {stop, 50 * time.Millisecond, 2},
		"drain":                    {drain, 2 * time.Millisecond, 2},
		"drain, own Sentinel":      {drain, 2 * time.Millisecond, 0},
		"drain of the meta leader": {func(s *simulated) { s.leadAll(0); drain(s) }, 2 * time.Millisecond, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withMaster(t, c.latency, func(s *simulated) {
				switched := s.onSwitch(c.subscribes)
				var writers sync.WaitGroup
				for key, pipeline := range map[string][]string{
					"plain":  {"INCR plain"},
					"mixed":  {"GET other", "INCR mixed", "SCAN 0", "INCR other"},
					"multi":  {"MULTI", "INCR multi", "EXEC"},
					"script": {"EVAL return(redis.call('INCR',KEYS[1])) 1 script"},
					"begin":  {"BEGIN", "INCR begin", "COMMIT"},
					"long":   slices.Concat([]string{"INCR long"}, slices.Repeat([]string{"PING"}, 1100), []string{"INCR other"}),
				} {
					writers.Go(func() {
						completed := s.repeatUntilSwitch(switched, pipeline...)
						time.Sleep(5 * time.Second)
						s.dial(1).want(completed, "GET "+key)
					})
				}
				time.Sleep(40 * c.latency)
				c.event(s)
				writers.Wait()
			})
		})
	}
}

// slowestDuringStop stops the master while a client for each script repeats its last command. It returns each client's
// longest call, and fails the test if a call that has waited gets no reply.
func (s *simulated) slowestDuringStop(scripts ...string) []time.Duration {
	slowest := make([]time.Duration, len(scripts))
	var clients sync.WaitGroup
	for i, script := range scripts {
		lines := strings.Split(script, ";")
		c := s.keep(0, lines...)
		clients.Go(func() {
			for failure := ""; failure == ""; time.Sleep(10 * time.Millisecond) {
				began := time.Now()
				failure = firstError(c.try(lines[len(lines)-1])[0])
				slowest[i] = max(slowest[i], time.Since(began))
				if failure != "" && time.Since(began) > 0 {
					s.t.Errorf("%s: %s after %v", script, failure, time.Since(began))
				}
			}
		})
	}
	s.stop(0)
	clients.Wait()
	return slowest
}

func TestSwitchPausesOnlyRepeatableWrites(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		s.onSwitch(2)
		lease := plain(s.dial(1).do("LEASE GRANT 60000"))
		scripts := []string{
			"incr paused", "CLIENT SETINFO LIB-NAME go-redis(,go1.26);incr paused",
			"get k", "lock a me 60000", "lock b me 60000;lockextend b me 60000", "lease renew " + lease,
			"begin;incr open", "multi;incr queued", "client unpause",
			"CLIENT SETINFO LIB-NAME ioredis(kahuna);incr own", "CLIENT SETINFO LIB-NAME jedis;incr other",
			"CLIENT SETINFO LIB-NAME ioredis;incr reads", "CLIENT SETINFO LIB-NAME node-redis;incr reads",
		}
		for i, took := range s.slowestDuringStop(scripts...) {
			if paused := took > 100*time.Millisecond; paused != (i < 2) || took > 400*time.Millisecond {
				s.t.Errorf("%s took %v", scripts[i], took)
			}
		}
	})
}

func TestSwitchKnowsALibraryThatMayNotNameItself(t *testing.T) {
	for library, wantsPause := range map[string]bool{"node-redis": false, "go-redis(,go1.26)": true} {
		withMaster(t, time.Millisecond, func(s *simulated) {
			s.onSwitch(2)
			c := s.keep(0, "ACL SETUSER app on >secret +@write ~*", "AUTH app secret")
			if failure := firstError(c.try("CLIENT SETINFO LIB-NAME " + library)[0]); !strings.HasPrefix(failure, "NOPERM") {
				s.t.Fatalf("CLIENT SETINFO failed with %q, want NOPERM", failure)
			}
			go s.servers[0].HandOverMaster(s.t.Context())
			time.Sleep(30 * time.Millisecond)
			began := time.Now()
			c.want(1, "incr k")
			if took := time.Since(began); (took > 100*time.Millisecond) != wantsPause {
				s.t.Errorf("a write of %s took %v", library, took)
			}
		})
	}
}

// A node that does not answer can have subscribers.
func TestSwitchPausesOnlyIfThereMayBeSubscribers(t *testing.T) {
	longtest.SkipIfQuick(t)
	for _, answers := range []bool{true, false} {
		withMaster(t, time.Millisecond, func(s *simulated) {
			s.dialSentinel(2).do(askMaster)
			s.Net.SetTap(func(r simnet.Request) bool { return !answers && rpc.Kind(r.Body[0]) == rpc.SentinelSubscribers })
			for _, took := range s.slowestDuringStop("CLIENT SETINFO LIB-NAME go-redis;incr named", "incr unnamed") {
				if paused := took > 100*time.Millisecond; paused == answers {
					s.t.Errorf("the other nodes answer: %v; a write took %v", answers, took)
				}
			}
		})
	}
}

// go-redis 8 sends no name, and its commands in lower case. Redisson, Jedis 3 and redis-py 4 send no name either, but use upper case.
func TestOtherSubscribersDoNotChangeWhoIsPaused(t *testing.T) {
	const goRedis8 = "subscribe +switch-master"
	for name, subscribers := range map[string]map[int]string{ // by node
		"go-redis 9":                  {2: "CLIENT SETINFO LIB-NAME go-redis(,go1.26);" + goRedis8},
		"go-redis 8 and PSUBSCRIBE *": {1: goRedis8, 2: "PSUBSCRIBE *"},
		"go-redis 8 and node-redis":   {2: goRedis8, 0: "CLIENT SETINFO LIB-NAME node-redis;PSUBSCRIBE [-+]sdown"},
	} {
		t.Run(name, func(t *testing.T) {
			withMaster(t, time.Millisecond, func(s *simulated) {
				for node, script := range subscribers {
					events := s.dialSentinel(node)
					events.do(strings.Split(script, ";")...)
					go io.Copy(io.Discard, events.in)
				}
				wantsPause := map[string]bool{
					"incr lower":            true,
					"PING;get k;INCR mixed": true,
					"INCR upper":            false,
					"PING;INCR pinged":      false,
					"HELLO 2;INCR greeted":  false,
					"hello 2;INCR unnamed":  true,
					"CLIENT SETINFO LIB-NAME go-redis;INCR named": true,
				}
				scripts := slices.Sorted(maps.Keys(wantsPause))
				for i, took := range s.slowestDuringStop(scripts...) {
					if paused := took > 100*time.Millisecond; paused != wantsPause[scripts[i]] {
						t.Errorf("%s took %v", scripts[i], took)
					}
				}
			})
		})
	}
}

// Like node-redis, each client sends nothing after the announcement, and closes its connection some time later. Each has
// either its name or upper case, as node-redis has unless a program changes both.
func TestSwitchLeavesNoWriteOfALingeringClientUnanswered(t *testing.T) {
	withMaster(t, 5*time.Millisecond, func(s *simulated) {
		switched := s.onSwitch(1)
		events := s.dialSentinel(2)
		events.do("PSUBSCRIBE [-+]sdown")
		go io.Copy(io.Discard, events.in)
		var writers sync.WaitGroup
		for lingers := 100 * time.Millisecond; lingers < 400*time.Millisecond; lingers += 5 * time.Millisecond {
			c, key, incr := s.dial(0), fmt.Sprint("k", lingers), "INCR "
			if lingers%(10*time.Millisecond) == 0 {
				c.do("CLIENT SETINFO LIB-NAME node-redis")
				incr = "incr "
			}
			var announced atomic.Bool
			writers.Go(func() {
				<-switched
				announced.Store(true)
				time.Sleep(lingers)
				c.Close()
			})
			writers.Go(func() {
				completed := 0
				for !announced.Load() && firstError(c.try(incr + key)[0]) == "" {
					completed++
				}
				time.Sleep(2 * time.Second)
				s.dial(1).want(completed, "GET "+key)
			})
		}
		time.Sleep(100 * time.Millisecond)
		s.servers[0].HandOverMaster(s.t.Context())
		writers.Wait()
	})
}

// A write waits for a second behind a hung transaction.
func TestSwitchWaitsForASlowWriteBeforeItPausesOthers(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		switched, completed := s.onSwitch(2), make(chan int)
		s.keep(1, "BEGIN PESSIMISTIC", "GET slow")
		go func() { completed <- s.repeatUntilSwitch(switched, "INCR slow") }()
		time.Sleep(10 * time.Millisecond)
		if took := s.slowestDuringStop("incr k")[0]; took > 400*time.Millisecond {
			s.t.Errorf("another write took %v", took)
		}
		s.dial(1).want(<-completed, "GET slow")
	})
}

func TestWriteThatWaitsThroughASwitchEndsWithItsConnection(t *testing.T) {
	for leaves, want := range map[bool]int{true: 0, false: 1} {
		cfg := sentinelConfig()
		cfg.Router.WriterWait = 5 * time.Second
		simulate(t, cfg, 3, func(s *simulated) {
			time.Sleep(time.Second)
			switched := s.onSwitch(2)
			s.keep(1, "BEGIN PESSIMISTIC TIMEOUT 60000", "GET k")
			var gone atomic.Bool
			var writing sync.WaitGroup
			writing.Go(func() { serveOnce(s, 0, &gone, "incr k") })
			time.Sleep(10 * time.Millisecond)
			s.servers[0].HandOverMaster(s.t.Context())
			<-switched
			gone.Store(leaves)
			writing.Wait()
			s.dial(1).want(want, "EXISTS k")
		})
	}
}

// The node can learn of a closed connection only when it asks the socket.
func TestPausedWriteChecksItsConnection(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		s.onSwitch(2)
		go s.servers[0].HandOverMaster(s.t.Context())
		time.Sleep(30 * time.Millisecond)
		var gone atomic.Bool
		gone.Store(true)
		s.wantDropNotice(serveOnce(s, 0, &gone, "incr k", "incr k"))
		s.dial(1).want(0, "EXISTS k")
	})
}

// wantDropNotice checks that a connection's output is an error that a library cannot take for a complete reply.
func (s *simulated) wantDropNotice(output string) {
	s.t.Helper()
	if !strings.HasPrefix(output, "-TRYAGAIN the Sentinel master is changing") || strings.ContainsAny(output, "\r\n") {
		s.t.Errorf("the output is %q, want TRYAGAIN without a line end", output)
	}
}

// halfClosedConn is the server's end of a connection whose client has sent its input and closed its sending half.
type halfClosedConn struct {
	net.Conn
	input io.Reader
}

func (c halfClosedConn) Read(p []byte) (int, error) { return c.input.Read(p) }

// A first write without a handshake can come from nc -N, or from a library that has closed its connection.
func TestHalfClosedClientLearnsOfItsDroppedWrite(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		s.onSwitch(2)
		go s.servers[0].HandOverMaster(s.t.Context())
		time.Sleep(30 * time.Millisecond)
		near, far := net.Pipe()
		const request = "*2\r\n$4\r\nincr\r\n$1\r\nk\r\n"
		s.servers[0].clients.conns <- halfClosedConn{far, strings.NewReader(request + request)}
		output, _ := io.ReadAll(near)
		s.wantDropNotice(string(output))
		time.Sleep(time.Second)
		s.dial(1).want(0, "EXISTS k")
	})
}

func TestSwitchDoesNotPauseInlineCommands(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		s.onSwitch(2)
		go s.servers[0].HandOverMaster(s.t.Context())
		time.Sleep(30 * time.Millisecond)
		for _, request := range []string{"incr a\r\n", "INCR b\r\n"} {
			c, began := s.dial(0), time.Now()
			fmt.Fprint(c, request)
			c.wantNext("1")
			if took := time.Since(began); took > 100*time.Millisecond {
				s.t.Errorf("%q took %v", request, took)
			}
		}
	})
}

func TestSwitchDoesNotWaitForAnEndlessPipeline(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		s.onSwitch(2)
		stalled := s.dial(0)
		fmt.Fprint(stalled, "incr stalled\r\nincr")
		stalled.wantNext("1")
		if took := s.slowestDuringStop("incr k")[0]; took > 400*time.Millisecond {
			s.t.Errorf("another write took %v", took)
		}
		if !strings.Contains(s.log.String(), "although writes are still running") {
			s.t.Error("the node has logged no warning")
		}
	})
}

func TestSwitchDoesNotWaitForAnUnnamedClientWithUpperCase(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		s.subscribeAsGoRedis(2)
		stalled := s.keep(0, "PING")
		fmt.Fprint(stalled, "INCR stalled\r\nINCR")
		stalled.wantNext("1")
		began := time.Now()
		s.servers[0].HandOverMaster(s.t.Context())
		if took := time.Since(began); took > time.Second {
			s.t.Errorf("the handover took %v", took)
		}
	})
}

func TestSwitchWaitsForTheWritesOfLibrariesThatItDoesNotPause(t *testing.T) {
	for _, library := range []string{"node-redis", "ioredis"} {
		withMaster(t, time.Millisecond, func(s *simulated) {
			name := "CLIENT SETINFO LIB-NAME " + library
			events := s.dialSentinel(2)
			events.do(name, "SUBSCRIBE +switch-master")
			go io.Copy(io.Discard, events.in)
			s.keep(1, "BEGIN PESSIMISTIC", "GET k")
			fmt.Fprint(s.keep(0, name), "INCR k\r\n") // It waits for a second behind the transaction.
			time.Sleep(10 * time.Millisecond)
			began := time.Now()
			s.servers[0].HandOverMaster(s.t.Context())
			if took := time.Since(began); took < time.Second {
				s.t.Errorf("the handover beside %s took only %v", library, took)
			}
		})
	}
}

func (s *simulated) subscribeAsGoRedis(node int) {
	events := s.dialSentinel(node)
	events.do("CLIENT SETINFO LIB-NAME go-redis", "SUBSCRIBE +switch-master")
	go io.Copy(io.Discard, events.in)
}

// beginPipeline begins a pipeline of go-redis at node 0 that runs for some time.
func (s *simulated) beginPipeline(d time.Duration) {
	c := s.keep(0, "CLIENT SETINFO LIB-NAME go-redis")
	fmt.Fprint(c, "SET running 1\r\nPI")
	c.wantNext("OK")
	time.AfterFunc(d, func() {
		fmt.Fprint(c, "NG\r\n")
		io.Copy(io.Discard, c.in)
	})
}

// The master waits for one pipeline of go-redis 9 until 300 ms, and pauses writes while it waits for another until 600 ms.
// A client like go-redis 8 starts in one of these waits. Its first write, unless it is paused, waits for a second behind a hung transaction.
func TestSwitchCoversALateSubscriber(t *testing.T) {
	for starts, wantsPause := range map[time.Duration]bool{200 * time.Millisecond: false, 450 * time.Millisecond: true} {
		for _, node := range []int{0, 2} {
			withMaster(t, time.Millisecond, func(s *simulated) {
				s.subscribeAsGoRedis(2)
				s.keep(1, "BEGIN PESSIMISTIC", "GET k")
				s.beginPipeline(300 * time.Millisecond)
				go s.servers[0].HandOverMaster(s.t.Context())
				time.Sleep(100 * time.Millisecond)
				s.beginPipeline(500 * time.Millisecond)
				time.Sleep(starts - 100*time.Millisecond)
				completed := s.repeatUntilSwitch(s.onSwitch(node), "incr k")
				time.Sleep(5 * time.Second)
				if paused := completed == 0; paused != wantsPause {
					s.t.Errorf("a client that began after %v has completed %d writes", starts, completed)
				}
				s.dial(1).want(completed, "INCRBY k 0")
			})
		}
	}
}

func TestPausedWriteSurvivesRoundTripsOf50ms(t *testing.T) {
	withMaster(t, 25*time.Millisecond, func(s *simulated) {
		s.onSwitch(2)
		if took := s.slowestDuringStop("incr a")[0]; took < 250*time.Millisecond || took > 800*time.Millisecond {
			s.t.Errorf("a write took %v", took)
		}
	})
}

// Writes arrive throughout a slow switch. A client that waits gets its reply before the node may stop. For a client
// with a timeout of a second, the write either has had 400 ms to finish, or does not run.
func TestWritesOutlastASlowSwitch(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		var writers sync.WaitGroup
		var unanswered atomic.Int64
		slowSwitch := func(context.Context) {
			for i := range 18 {
				patient, impatient := s.dial(0), s.dial(0)
				unanswered.Add(1)
				writers.Go(func() {
					patient.want(1, fmt.Sprint("incr patient", i))
					unanswered.Add(-1)
				})
				writers.Go(func() {
					began, applied := time.Now(), 0
					time.AfterFunc(time.Second, func() { impatient.Close() })
					if firstError(impatient.try(fmt.Sprint("incr k", i))[0]) == "" {
						applied = 1
						if took := time.Since(began); took > 650*time.Millisecond {
							s.t.Errorf("write %d resumed after %v", i, took)
						}
					}
					time.Sleep(3 * time.Second)
					s.dial(1).want(applied, fmt.Sprint("EXISTS k", i))
				})
				time.Sleep(100 * time.Millisecond)
			}
		}
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
		defer cancel()
		s.servers[0].handler.Load().PauseForSwitch(ctx, slowSwitch, 250*time.Millisecond)
		if n := unanswered.Load(); n > 0 {
			s.t.Errorf("%d writes have no reply after the handover", n)
		}
		writers.Wait()
	})
}

func TestPausedWriteIsDroppedIfTheSwitchHangs(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		s.onSwitch(2)
		c := s.dial(0)
		var stopping sync.WaitGroup
		stopping.Go(func() { s.stop(0) })
		time.Sleep(30 * time.Millisecond)
		s.Net.Isolate(clustertest.Address(0))
		began := time.Now()
		fmt.Fprint(c, "*2\r\n$4\r\nincr\r\n$1\r\nk\r\n")
		output, _ := io.ReadAll(c)
		if took := time.Since(began); took != 2*time.Second || len(output) > 0 {
			s.t.Errorf("the connection ended after %v with the output %q", took, output)
		}
		s.Net.Heal()
		stopping.Wait()
		s.dial(1).want(0, "EXISTS k")
	})
}

func TestSwitchDoesNotPauseTheTransactionsOfGoRedis(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		s.onSwitch(2)
		go s.servers[0].HandOverMaster(s.t.Context())
		time.Sleep(30 * time.Millisecond)
		began := time.Now()
		s.keep(0, "CLIENT SETINFO LIB-NAME go-redis(,go1.26)", "multi", "incr k", "exec")
		if took := time.Since(began); took > 100*time.Millisecond {
			s.t.Errorf("the transaction took %v", took)
		}
	})
}

// The pause and the wait for a transaction together exceed the client's timeout.
func TestResumedWriteEndsWithItsConnection(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		s.onSwitch(2)
		s.keep(1, "BEGIN PESSIMISTIC", "GET k")
		go s.servers[0].HandOverMaster(s.t.Context())
		time.Sleep(30 * time.Millisecond)
		var gone atomic.Bool
		time.AfterFunc(time.Second, func() { gone.Store(true) })
		serveOnce(s, 0, &gone, "incr k")
		s.dial(1).want(0, "EXISTS k")
	})
}

func TestMasterStaysReadyDuringItsHandOver(t *testing.T) {
	withMaster(t, time.Millisecond, func(s *simulated) {
		s.onSwitch(2)
		r := &running{cfg: s.cfg}
		go r.drain(s.servers[0].kahunaNode)
		for _, want := range []bool{false, true} {
			time.Sleep(300 * time.Millisecond)
			if got := r.draining.Load(); got != want {
				s.t.Errorf("draining is %v, want %v", got, want)
			}
		}
	})
}
