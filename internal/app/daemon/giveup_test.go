package daemon

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/locks"
	"kahuna/raftgroup/simnet"
)

// serveOnce runs a pipeline in a new session of a node, whose client has closed its connection if gone is set.
func serveOnce(s *simulated, node int, gone *atomic.Bool, lines ...string) string {
	session := s.servers[node].handler.Load().Open(command.Conn{ID: 1 << 30, Remote: "127.0.0.1:1", Gone: gone.Load})
	defer session.Close()
	var pipeline []commands.Request
	for _, line := range lines {
		pipeline = append(pipeline, commands.Request{Args: bytes.Fields([]byte(line))})
	}
	var w resp.Writer
	session.Serve(s.t.Context(), pipeline, &w)
	return string(w.Bytes())
}

// withFollower runs a test with a client at the leader of the lock "d", and the number of another node.
func withFollower(t *testing.T, test func(s *simulated, c *pipeClient, follower int)) {
	cfg := config.Default()
	cfg.Partitions = 4
	simulate(t, cfg, 3, func(s *simulated) {
		time.Sleep(time.Minute) // The leaders are balanced by then.
		at := s.AwaitLeader(s.Nodes[0].Router().Partition(op.Lock([]byte("d"))))
		c := s.dial(at)
		defer c.Close()
		test(s, c, (at+1)%3)
	})
}

// An UNLOCK overtakes its owner's LOCK, which is delayed on its way to the leader. The LOCK must then succeed if and
// only if its client still waits. The lease near f is in another partition than the lock.
func TestUnlockStopsALockThatWasGivenUp(t *testing.T) {
	withFollower(t, func(s *simulated, c *pipeClient, follower int) {
		pipelines := []string{"LOCK d me 600000", "LOCK d me 600000 WAIT 60000", "SET f 1;SET d 1;SET f 2;LOCK d me 600000", "MULTI;SET f 1;LOCK d me 600000;EXEC"}
		for _, near := range []string{"d", "f"} {
			lock := "LOCK d me 0 LEASE " + plain(c.do("LEASE GRANT 600000 NEAR "+near))
			pipelines = append(pipelines, lock, lock+" WAIT 60000", lock+" HOLDER 0 WAIT 60000 WAITED 5", lock+" WAIT 60000 WAITED 5000")
		}
		for _, pipeline := range pipelines {
			for _, givesUp := range []bool{true, false} {
				var gone, overtaken atomic.Bool
				s.Net.SetTap(func(r simnet.Request) bool {
					mayLock := slices.Contains([]rpc.Kind{rpc.Write, rpc.Bundle, rpc.WaitLock}, rpc.Kind(r.Body[0]))
					if mayLock && bytes.Contains(r.Body, []byte("\x01d\x02me")) && !overtaken.Swap(true) {
						gone.Store(givesUp)
						c.want(0, "UNLOCK d me")
					}
					return false
				})
				reply := serveOnce(s, follower, &gone, strings.Split(pipeline, ";")...)
				held := !c.do("LOCKINFO d").Nil()
				if !overtaken.Load() || held == givesUp || strings.Contains(reply, "TRYAGAIN") != givesUp {
					t.Errorf("%s, given up %v: the reply is %q, and the lock is held: %v", pipeline, givesUp, reply, held)
				}
				c.do("LOCKBREAK d")
			}
		}
	})
}

// A node that has stalled finds the LOCK in its socket after the UNLOCK.
func TestUnlockStopsALockOnALeaseThatArrivesLater(t *testing.T) {
	withFollower(t, func(s *simulated, c *pipeClient, _ int) {
		var gone atomic.Bool
		gone.Store(true)
		lock := "LOCK d me 0 LEASE " + plain(c.do("LEASE GRANT 600000"))
		c.want(0, "UNLOCK d me")
		if reply := serveOnce(s, c.node, &gone, lock); !strings.HasPrefix(reply, "-TRYAGAIN") {
			t.Errorf("the reply is %q", reply)
		}
		c.want("nil", "LOCKINFO d")
	})
}

// A client that has closed only its sending half looks like one that has gone.
func TestHalfClosedClientGetsItsLock(t *testing.T) {
	longtest.SkipIfQuick(t)
	withFollower(t, func(s *simulated, c *pipeClient, follower int) {
		var gone atomic.Bool
		gone.Store(true)
		time.Sleep(locks.SinceAgeMax + time.Second)
		c.want(0, "UNLOCK a me")
		id := s.Nodes[follower].Router().Partition(op.Lock([]byte("a")))
		unlocked := s.Nodes[s.AwaitLeader(id)].Replica(id).Machine().Newest()
		s.Wait(func() error { // An idle leader sends its commit index after a random time.
			if applied := s.Nodes[follower].Replica(id).Machine().Newest(); applied < unlocked {
				return fmt.Errorf("the follower has applied timestamp %d, want %d", applied, unlocked)
			}
			return nil
		})
		for _, lines := range [][]string{
			{"LOCK a me 1000"}, {"LOCK g me 1000"}, {"LOCK b me 0 LEASE " + plain(c.do("LEASE GRANT 600000"))},
			{"UNLOCK c me"}, {"LOCK c me 1000"}, {"UNLOCK d me", "LOCK d me 1000"}, {"UNLOCK e me", "SET f v", "LOCK e me 1000"},
		} {
			if replies := serveOnce(s, follower, &gone, lines...); strings.ContainsAny(replies, "-$") {
				t.Errorf("%q got %q", lines, replies)
			}
		}
	})
}
