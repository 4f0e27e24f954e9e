package daemon

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc"
	"kahuna/internal/redis/pubsub"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

// slowPublishing delays each batch of published messages, so that those of a former leader are late.
type slowPublishing struct{ raftgroup.Network }

func (n slowPublishing) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if rpc.Kind(request[0]) == rpc.PublishBatch {
		clock.Pause(ctx, rand.N(400*time.Millisecond))
	}
	return n.Network.Call(ctx, addr, request)
}

// eventRecorder is a subscriber of the events of one key.
type eventRecorder struct {
	mu  sync.Mutex
	got []string
}

func (r *eventRecorder) add(event string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.got = append(r.got, event)
}

func (r *eventRecorder) events() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.got)
}

// Subscribers get every event of a key in order, and stay connected, while its leader and its partition change.
func TestEventsKeepTheirOrderWhenTheLayoutChanges(t *testing.T) {
	writes := []struct{ line, event string }{{"SET a 1", "set"}, {"INCR a", "incrby"}, {"APPEND a 1", "append"}, {"DEL a", "del"}}
	for _, name := range []string{"split and merge", "change of leader"} {
		t.Run(name, func(t *testing.T) {
			cfg := config.Default()
			cfg.Partitions = 2
			simulate(t, cfg, 0, func(s *simulated) {
				s.tune = func(_ int, c *node.Config) { c.Network = slowPublishing{c.Network} }
				recorders := make([]eventRecorder, 3)
				for i := range recorders {
					s.start(i)
					s.WaitReady(i)
					r := &recorders[i]
					subscriber := s.servers[i].hub.Subscriber(func(m *pubsub.Message, _ []byte) { r.add(string(m.Payload)) })
					subscriber.OnLoss = func() { r.add("disconnected") }
					subscriber.Subscribe(pubsub.Channel, []byte("__keyspace@0__:a"))
				}
				s.WaitPlaced()
				s.Net.SetFaults(simnet.Faults{Latency: 2 * time.Millisecond, DelayMax: 10 * time.Millisecond})
				var want []string
				writer := &loadClient{pipeClient: s.dial(0), family: func(c *pipeClient, round int) {
					w := writes[(round-1)%len(writes)]
					c.do(w.line)
					want = append(want, w.event)
				}}
				writer.do("CONFIG SET notify-keyspace-events KA")
				l := &load{t: s.t, clients: []*loadClient{writer}}
				defer l.close()
				layoutChanges[name](s, l)
				time.Sleep(3 * time.Second)
				for i := range recorders {
					if got := recorders[i].events(); !slices.Equal(got, want) {
						s.t.Errorf("the subscriber at node %d got\n%v, want\n%v", i, got, want)
					}
				}
			})
		})
	}
}
