package daemon

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/redis/resp"
)

const countingScript = `local n = 0 for i = 1, 100000 do n = n + 1 end return n`

// fillGates takes all places at the gates of the running nodes until the result is called.
func (s *simulated) fillGates() (release func()) {
	var turns []cpugate.Turn
	for _, k := range s.servers {
		for i := 0; k != nil && i < simulatedCores; i++ {
			turn, _ := k.gate.Enter(context.Background(), 0)
			turns = append(turns, turn)
		}
	}
	return func() {
		for i := range turns {
			turns[i].Leave()
		}
	}
}

// Long work waits for the gate beyond the request timeout, in its user's name, and nothing else waits.
func TestOnlyLongWorkWaitsAtTheGate(t *testing.T) {
	simulate(t, configWith(t, "partitions", "6"), 3, func(s *simulated) {
		c := s.dial(0)
		defer c.Close()
		var fields strings.Builder
		for i := range 2000 {
			fmt.Fprintf(&fields, " f%d %0100d", i, i)
		}
		c.do("ACL SETUSER ann on nopass +@all ~*", "SET k v", "HSET large"+fields.String())
		release := s.fillGates()

		long := map[string]string{
			"KEYS k*": "k", "KPREFIX k": "k v", "DBSIZE": "2", "HGETALL large": "f1999",
			`EVAL_RO "` + countingScript + `" 0`: "100000",
		}
		var clients sync.WaitGroup
		var done atomic.Int64
		for i := range 3 {
			for line, want := range long {
				c := s.dial(i)
				clients.Go(func() {
					defer c.Close()
					if got := plain(c.do("AUTH ann x", line)); !strings.Contains(got, want) {
						t.Errorf("node %d: %s returned %.100s", i, line, got)
					}
					done.Add(1)
				})
			}
		}
		time.Sleep(2 * s.cfg.Router.Timeout)
		for i := range 3 {
			c := s.dial(i)
			c.want("v", "LOCK l me 10000", "LOCKEXTEND l me 10000", "UNLOCK l me", "SET k v", "HGET large f7", `EVAL "return redis.call('GET', KEYS[1])" 1 k`)
			c.Close()
		}
		if n := done.Load(); n > 0 {
			t.Errorf("%d long commands have passed a full gate", n)
		}
		release()
		clients.Wait()

		// The leader of a scan's first partition has charged the waits of all three nodes' clients to their user.
		var waited time.Duration
		for _, k := range s.servers[:3] {
			waited += k.gate.Usage()["ann"].Waited
		}
		if least := 11 * 2 * s.cfg.Router.Timeout; waited < least {
			t.Errorf("the user waited for %v, want at least %v", waited, least)
		}
	})
}

func TestReadsOfDepartedClientsEnd(t *testing.T) {
	simulate(t, configWith(t), 3, func(s *simulated) {
		release := s.fillGates()
		ends := map[string]bool{
			"KEYS\t*": true, "KPREFIX\tk": true, "EVAL_RO\t" + countingScript + "\t0": true,
			"EVAL\t#!lua flags=no-writes\n" + countingScript + "\t0":           true,
			"EVAL\tfor i = 1, 100000 do end return redis.call('INCR', 'n')\t0": false,
		}
		var clients sync.WaitGroup
		for i := range 3 {
			for line, wantEnd := range ends {
				clients.Go(func() {
					session := s.servers[i].handler.Load().OpenLocal(command.Conn{Gone: func() bool { return true }}, nil)
					defer session.Close()
					var request commands.Request
					for word := range strings.SplitSeq(line, "\t") {
						request.Args = append(request.Args, []byte(word))
					}
					var w resp.Writer
					session.Serve(context.Background(), []commands.Request{request}, &w)
					if ended := strings.HasPrefix(string(w.Bytes()), "-TRYAGAIN the client closed"); ended != wantEnd {
						t.Errorf("node %d: %q returned %q", i, line, w.Bytes())
					}
				})
			}
		}
		time.Sleep(7 * time.Second)
		synctest.Wait()
		release()
		clients.Wait()
		s.expect(0, "3", "GET n")
	})
}

// A long pipeline of reads ends soon after its client has closed the connection, although the close may be hidden
// behind unread commands. Its writes still run. A client that has closed only its sending half gets every reply.
func TestPipelineOfLongReads(t *testing.T) {
	const reads = 40
	for _, closed := range []bool{false, true} {
		simulate(t, configWith(t), 1, func(s *simulated) {
			var w resp.Writer
			var sent []byte
			reset := func() bool { return closed && len(sent) > 0 }
			session := s.servers[0].handler.Load().OpenLocal(command.Conn{
				Gone: func() bool { return !closed || reset() }, Reset: reset,
				Flush: func() error {
					sent = append(sent, w.Bytes()...)
					w.Reset()
					return nil
				},
			}, nil)
			defer session.Close()
			read := commands.Request{Args: [][]byte{[]byte("KEYS"), []byte("*")}}
			pipeline := append(slices.Repeat([]commands.Request{read}, reads), commands.Request{Args: [][]byte{[]byte("INCR"), []byte("n")}})
			ctx, stop := context.WithCancel(s.t.Context())
			var others sync.WaitGroup
			for range simulatedCores { // A read waits for its turn for up to 400 ms.
				others.Go(func() {
					for turn, _ := s.servers[0].gate.Enter(ctx, 0); turn.Held(); _ = turn.Yield(ctx) {
						if !clock.Pause(ctx, 400*time.Millisecond) {
							turn.Leave()
							return
						}
					}
				})
			}
			synctest.Wait()
			session.Serve(s.t.Context(), pipeline, &w)
			stop()
			others.Wait()
			replies := string(append(sent, w.Bytes()...))
			if answered := strings.Count(replies, "*0\r\n"); closed && answered > reads/2 || !closed && answered != reads || !strings.HasSuffix(replies, ":1\r\n") {
				t.Errorf("closed %t: the replies are %q", closed, replies)
			}
		})
	}
}
