package daemon

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/redis/resp"
)

func TestCrowdLeavesOnlyForOtherNodes(t *testing.T) {
	longtest.SkipIfShort(t)
	for nodes, want := range map[int]int64{1: 0, 3: 520} {
		simulate(t, configWith(t), nodes, func(s *simulated) {
			leader := s.AwaitLeader(1)
			k := s.servers[leader]
			var closed atomic.Int64
			for i := range 520 {
				go func() {
					session := k.handler.Load().Open(command.Conn{ID: int64(1000 + i), TLS: true})
					defer session.Close()
					wait := []commands.Request{{Args: bytes.Fields([]byte("KWATCH OPEN"))}, {Args: bytes.Fields([]byte("KWATCH READ 5000"))}}
					if !session.Serve(s.t.Context(), wait, &resp.Writer{}) {
						closed.Add(1)
					}
				}()
			}
			time.Sleep(time.Second)
			k.DisconnectCrowd(s.t.Context())
			if leads := s.AwaitLeader(1) == leader; leads != (nodes == 1) {
				s.t.Errorf("%d nodes: the stopping node leads: %v", nodes, leads)
			}
			time.Sleep(10 * time.Second)
			if closed.Load() != want {
				s.t.Errorf("%d nodes: %d connections were closed, want %d", nodes, closed.Load(), want)
			}
		})
	}
}

func TestCrowdKeepsItsPlacesWhileItReconnects(t *testing.T) {
	longtest.SkipIfShort(t)
	for away, keepsPlace := range map[time.Duration]bool{900 * time.Millisecond: true, 1500 * time.Millisecond: false} {
		simulate(t, configWith(t), 3, func(s *simulated) {
			leader := s.AwaitLeader(1)
			stopping, other := s.servers[leader], s.servers[(leader+1)%3]
			var ids atomic.Int64
			serve := func(k *simulatedServer, lines ...string) (open bool) {
				session := k.handler.Load().Open(command.Conn{ID: 1000 + ids.Add(1), TLS: true})
				defer session.Close()
				var pipeline []commands.Request
				for _, line := range lines {
					pipeline = append(pipeline, commands.Request{Args: bytes.Fields([]byte(line))})
				}
				return session.Serve(s.t.Context(), pipeline, &resp.Writer{})
			}
			serve(other, "LOCK m holder 60000")
			var running sync.WaitGroup
			defer running.Wait()
			var left, passed atomic.Bool
			running.Go(func() {
				if serve(stopping, "LOCK m first 60000 WAIT 5000 KEEP") {
					s.t.Error("the connection is still open")
				}
				left.Store(true)
				serve(other, "UNLOCK m holder")
				time.Sleep(away)
				if passed.Load() == keepsPlace {
					s.t.Errorf("after %v, the second waiter has the lock: %v", away, passed.Load())
				}
			})
			time.Sleep(100 * time.Millisecond)
			running.Go(func() { passed.Store(serve(other, "LOCK m second 60000 WAIT 9000")) })
			time.Sleep(100 * time.Millisecond)
			running.Go(func() { serve(stopping, "LOCK m long 60000 WAIT 20000 KEEP") })
			for range 510 {
				running.Go(func() { serve(stopping, "KWATCH OPEN", "KWATCH READ 9000") })
			}
			time.Sleep(time.Second)
			began := time.Now()
			stopping.DisconnectCrowd(s.t.Context())
			synctest.Wait()
			if took := time.Since(began); !left.Load() || took > 5*time.Second {
				s.t.Errorf("DisconnectCrowd took %v; the first waiter has left: %v", took, left.Load())
			}
		})
	}
}
