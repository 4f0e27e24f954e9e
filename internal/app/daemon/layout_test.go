package daemon

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup/simnet"
)

// layoutChanges has the kinds of change to the layout. Each starts with three nodes and two
// partitions. Clients use nodes 0 and 1.
var layoutChanges = map[string]func(s *simulated, l *load){
	"split and merge": func(s *simulated, l *load) {
		right := s.Nodes[0].Router().Partition(op.Key([]byte("a")))
		for i := range 4 {
			l.around(func() { s.Merge(0, 1, right) })
			l.around(func() { right = s.Split(0, 1, &op.Position{Slot: uint16(5000 + i%2*5000)}) })
			s.lead(right, i%3)
		}
	},
	"change of leader": func(s *simulated, l *load) {
		for i := range 2 {
			for _, id := range []uint32{1, 2, fsm.Meta} {
				l.around(func() { s.lead(id, (s.AwaitLeader(id)+1+i%2)%3) })
			}
		}
	},
	"join and move": func(s *simulated, l *load) {
		l.around(func() {
			s.start(3)
			l.add(s.dialLoaded(3))
			s.WaitReady(3)
		})
		for range 2 {
			l.around(func() { s.move(2, s.AwaitLeader(2)) })
		}
	},
	"drain and leave": func(s *simulated, l *load) {
		s.start(3)
		s.WaitReady(3)
		removed := s.Expect(2)
		for _, id := range []uint32{1, 2, fsm.Meta} {
			s.lead(id, 2)
		}
		l.around(func() {
			s.Wait(func() error { return s.Nodes[0].Operator().Leave(s.t.Context(), "n2") })
			clustertest.AwaitRemoval(s.t, removed)
			s.stop(2)
		})
	},
	"restart": func(s *simulated, l *load) {
		for range 2 {
			for _, id := range []uint32{1, 2, fsm.Meta} {
				s.lead(id, 2)
			}
			l.around(func() { s.stop(2) })
			s.start(2)
			s.WaitReady(2)
		}
	},
}

// No change to the layout gives a client an error or changes a reply.
func TestLayoutChangesAreInvisible(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	for name, change := range layoutChanges {
		t.Run(name, func(t *testing.T) {
			cfg := config.Default()
			cfg.Partitions = 2
			simulate(t, cfg, 3, func(s *simulated) {
				s.Net.SetFaults(simnet.Faults{Latency: 5 * time.Millisecond, DelayMax: 10 * time.Millisecond})
				l := &load{t: s.t}
				defer l.close()
				l.add(func() *pipeClient { return s.dial(0) })
				l.add(func() *pipeClient { return s.dial(1) })
				change(s, l)
			})
		})
	}
}

// lead makes node i the leader of a group.
func (s *simulated) lead(id uint32, i int) {
	s.t.Helper()
	s.Wait(func() error { return s.Nodes[0].Operator().Lead(s.t.Context(), id, fmt.Sprint("n", i)) })
}

// move moves the replica of node from to the one of the first four nodes that has none.
func (s *simulated) move(id uint32, from int) {
	s.t.Helper()
	s.Wait(func() error {
		if s.Nodes[from].Replica(id) == nil {
			return nil
		}
		var err error
		for to := range 4 {
			if s.Nodes[to].Replica(id) == nil {
				err = s.Nodes[0].Operator().Move(s.t.Context(), id, fmt.Sprint("n", from), fmt.Sprint("n", to))
			}
		}
		return fmt.Errorf("node %d still has its replica; the last move returned %v", from, err)
	})
}

// dialLoaded returns a function that connects to node i as soon as it no longer replies LOADING.
func (s *simulated) dialLoaded(i int) func() *pipeClient {
	return func() *pipeClient {
		for {
			c := s.dial(i)
			reply := c.try("SADD joined x")[0]
			if !strings.HasPrefix(reply.Err(), "LOADING") {
				if reply.Err() != "" {
					s.t.Errorf("the first reply after LOADING is %s", reply.Err())
				}
				return c
			}
			c.Close()
			time.Sleep(time.Millisecond)
		}
	}
}

// load is a set of clients that each run the rounds of one family.
type load struct {
	t       *testing.T
	clients []*loadClient
	running sync.WaitGroup
	stop    chan struct{} // nil while the clients are idle
}

type loadClient struct {
	*pipeClient
	family func(c *pipeClient, round int)
	rounds int
}

// add adds a client of each family.
func (l *load) add(dial func() *pipeClient) {
	for _, family := range families {
		c := &loadClient{pipeClient: dial(), family: family}
		l.clients = append(l.clients, c)
		if l.stop != nil {
			l.start(c)
		}
	}
}

// around runs the clients from shortly before a change until each has finished a round after it.
func (l *load) around(change func()) {
	l.stop = make(chan struct{})
	for _, c := range l.clients {
		l.start(c)
	}
	defer func() {
		close(l.stop)
		l.running.Wait()
		l.stop = nil
	}()
	time.Sleep(time.Duration(rand.IntN(100)) * time.Millisecond)
	change()
}

func (l *load) start(c *loadClient) {
	stop := l.stop
	l.running.Go(func() {
		for last := false; !last && !l.t.Failed(); {
			select {
			case <-stop:
				last = true
			default:
			}
			c.rounds++
			c.family(c.pipeClient, c.rounds)
		}
	})
}

func (l *load) close() {
	for _, c := range l.clients {
		c.Close()
	}
}
