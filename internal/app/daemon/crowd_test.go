package daemon

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/redis/resp"
)

func TestCrowdLeavesOnlyForOtherNodes(t *testing.T) {
	longtest.SkipIfShort(t)
	for nodes, want := range map[int]int64{1: 0, 3: 20} {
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
