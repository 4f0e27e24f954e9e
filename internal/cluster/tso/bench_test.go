package tso_test

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/net/transport"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// BenchmarkTimestampRPC measures timestamp requests over loopback TCP to a meta group of five
// voters, whose leader has a quorum confirm each. Like a node, each caller has its own connection
// and one request in flight. The CPU time is that of the whole process: the leader, the other
// voters and the callers.
func BenchmarkTimestampRPC(b *testing.B) {
	leader := startVoters(b, 5)
	request := codec.AppendUint(nil, 16, 0, 0, 0) // The notice is empty.
	for _, callers := range []int{9, 27, 100} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			var endpoints []*rpc.Endpoint
			call := func(e *rpc.Endpoint) bool {
				_, err := rpctest.CallAddress(b.Context(), e, leader, rpc.Timestamps, request)
				if err != nil {
					b.Error(err)
				}
				return err == nil
			}
			for i := range callers {
				id := fmt.Sprint("caller-", i)
				endpoints = append(endpoints, rpc.New(listen(b, id), id))
				call(endpoints[i]) // This opens the connection.
			}
			var started atomic.Int64
			var running sync.WaitGroup
			b.ResetTimer()
			began := cpuTime(b)
			for _, e := range endpoints {
				running.Go(func() {
					for started.Add(1) <= int64(b.N) && call(e) {
					}
				})
			}
			running.Wait()
			b.StopTimer()
			b.ReportMetric(float64(b.N)/(cpuTime(b)-began).Seconds(), "requests/cpu-s")
		})
	}
}

// startVoters starts a cluster, waits until all nodes vote in the meta group, and returns the
// address of its leader.
func startVoters(b *testing.B, voters int) string {
	var nodes []*node.Node
	var addrs []string
	for i := range voters {
		id := fmt.Sprintf("%040x", i+1)
		// With one partition, the meta leadership would follow that partition's leader.
		cfg := clustertest.Config(b.TempDir(), 2)
		cfg.Network, cfg.Join, cfg.RandomID = listen(b, id), addrs[:min(i, 1)], func() string { return id }
		cfg.Clock, cfg.Timing, cfg.KeepLeaders = clock.Real(), raftgroup.Timing{}, true
		n, err := node.Open(cfg)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() {
			if err := n.Close(); err != nil {
				b.Error(err)
			}
		})
		nodes, addrs = append(nodes, n), append(addrs, cfg.Network.LocalAddr())
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		for i, n := range nodes {
			if r := n.Replica(fsm.Meta); r != nil && r.Leads() && len(n.Router().State().MetaVoters) == voters && n.Stats().Placement == nil {
				return addrs[i]
			}
		}
	}
	b.Fatalf("the meta group has no leader with %d voters after a minute", voters)
	return ""
}

func listen(b *testing.B, id string) *transport.Network {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	network, err := transport.New(transport.Config{Listener: listener, NodeID: id, IsControl: rpc.IsControl, Logger: zerolog.Nop()})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = network.Close() })
	return network
}

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
