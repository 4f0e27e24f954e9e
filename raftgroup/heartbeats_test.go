package raftgroup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// counted counts the requests of each kind.
type counted struct {
	Network
	by [256]atomic.Int64
}

func (c *counted) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	c.by[request[0]].Add(1)
	return c.Network.Call(ctx, addr, request)
}

// Concurrent heartbeats of many groups share a message, and each gets its own group's response. One
// that needs Raft's main loop is resent alone.
func TestHeartbeatsShareMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const groups = 100
		net := &counted{Network: NewLoopback(string(self))}
		m := newMux(net, time.Second, func([]termQuery) []bool { return nil })
		transports := make([]*transport, groups)
		for i := range transports {
			term := uint64(5)
			if i == groups-1 {
				term = 4 // Raft does not know the term yet
			}
			tr := m.open(uint32(i+1), &fakeState{terms: repeat(2, 20), first: 10, applied: 15, term: term})
			transports[i] = tr
			tr.SetHeartbeatHandler(func(rpc raft.RPC) {
				rpc.Respond(&raft.AppendEntriesResponse{Term: 5, LastLog: uint64(i), Success: true}, nil)
			})
		}
		alone := &transportFixture{transport: transports[groups-1], t: t, mux: m}
		alone.serve(func(rpc raft.RPC) {
			rpc.Respond(&raft.AppendEntriesResponse{Term: 5, LastLog: groups - 1, Success: true}, nil)
		})
		for round := range 3 {
			var sending sync.WaitGroup
			for i, tr := range transports {
				sending.Go(func() {
					var resp raft.AppendEntriesResponse
					if err := tr.AppendEntries("a", self, beat(5), &resp); err != nil || !resp.Success || resp.LastLog != uint64(i) {
						t.Errorf("group %d: %+v, %v", i+1, resp, err)
					}
				})
			}
			sending.Wait()
			if round == 0 && net.by[kindAppend].Load() != 1 {
				t.Errorf("%d heartbeats went alone", net.by[kindAppend].Load())
			}
		}
		if n := net.by[kindHeartbeats].Load(); n > 6 {
			t.Errorf("%d messages with heartbeats for 3 rounds", n)
		}
		var resp raft.AppendEntriesResponse
		gone := m.open(groups+1, &fakeState{})
		gone.mux.forget(gone)
		if err := gone.AppendEntries("a", self, beat(5), &resp); err == nil {
			t.Error("a group that is not there answers")
		}
		gone.Close()
		m.Close()
	})
}

// Heartbeats of many groups, each pausing as Raft does, converge on shared messages, and no
// follower waits long for one.
func TestHeartbeatBatchesConverge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const heartbeat, groups, rounds = time.Second, 100, 50
		net := &counted{Network: NewLoopback(string(self))}
		m := newMux(net, heartbeat, func([]termQuery) []bool { return nil })
		var leaders sync.WaitGroup
		for i := range uint32(groups) {
			tr := m.open(i+1, &fakeState{terms: repeat(2, 20), first: 10, applied: 15, term: 5})
			tr.SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{Term: 5, Success: true}, nil) })
			leaders.Go(func() {
				defer tr.Close()
				time.Sleep(rand.N(heartbeat))
				for range rounds {
					began := time.Now()
					time.Sleep(heartbeat/10 + rand.N(heartbeat/10))
					if err := tr.AppendEntries("a", self, beat(5), &raft.AppendEntriesResponse{}); err != nil {
						t.Error(err)
					}
					if d := time.Since(began); d > heartbeat*6/10 {
						t.Errorf("a follower heard nothing for %v", d)
					}
				}
			})
		}
		leaders.Wait()
		m.Close()
		if n := net.by[kindHeartbeats].Load(); n > 2*rounds {
			t.Errorf("%d messages for %d heartbeats of each of %d groups", n, rounds, groups)
		}
	})
}

// The table lists which requests the leader answers locally.
func TestRedundantAppendsAreAnsweredLocally(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fresh = 100 * time.Millisecond
		request := func(term, prev, commit uint64, entries int) *raft.AppendEntriesRequest {
			return &raft.AppendEntriesRequest{Term: term, PrevLogEntry: prev, PrevLogTerm: term, LeaderCommitIndex: commit, Entries: make([]*raft.Log, entries)}
		}
		said := heartbeatResponse{success: true, term: 5, last: 9, commit: 9}
		for name, c := range map[string]struct {
			change func(p *followerTracker)
			asked  *raft.AppendEntriesRequest
			want   bool
		}{
			"nothing new":                   {nil, request(5, 9, 9, 0), true},
			"with entries":                  {nil, request(5, 9, 9, 1), false},
			"a newer term":                  {nil, request(6, 9, 9, 0), false},
			"a commit index it has not":     {nil, request(5, 9, 10, 0), false},
			"a log it has not acknowledged": {nil, request(5, 10, 9, 0), false},
			"no log at all":                 {nil, request(5, 0, 0, 0), false},
			"it has refused since": {func(p *followerTracker) {
				p.recordAppend(self, request(5, 9, 9, 0), &raft.AppendEntriesResponse{Term: 5}, nil)
			}, request(5, 9, 9, 0), false},
			"an error since":                    {func(p *followerTracker) { p.recordAppend(self, request(5, 9, 9, 0), nil, errTransportClosed) }, request(5, 9, 9, 0), false},
			"it was started again":              {func(p *followerTracker) { again := said; again.commit = 0; p.recordHeartbeat(self, again) }, request(5, 9, 9, 0), false},
			"it has lost its log's end":         {func(p *followerTracker) { less := said; less.last = 8; p.recordHeartbeat(self, less) }, request(5, 9, 9, 0), false},
			"it follows another term":           {func(p *followerTracker) { p.recordHeartbeat(self, heartbeatResponse{term: 6, last: 9, commit: 9}) }, request(5, 9, 9, 0), false},
			"no answer to a heartbeat lately":   {func(*followerTracker) { time.Sleep(fresh + 1) }, request(5, 9, 9, 0), false},
			"the answer to a heartbeat is last": {func(*followerTracker) { time.Sleep(fresh) }, request(5, 9, 9, 0), true},
		} {
			p := &followerTracker{fresh: fresh}
			p.recordAppend(self, request(5, 7, 7, 2), &raft.AppendEntriesResponse{Term: 5, LastLog: 9, Success: true}, nil)
			p.recordHeartbeat(self, said)
			if c.change != nil {
				c.change(p)
			}
			var resp raft.AppendEntriesResponse
			if got := p.answerLocally(self, c.asked, &resp); got != c.want || got && (!resp.Success || resp.Term != 5) {
				t.Errorf("%s: answered %v, %+v", name, got, resp)
			}
		}
	})
}

// An idle group sends only heartbeats, but a restarted follower still learns the commit index.
func TestIdleGroups(t *testing.T) {
	inCluster(t, 3, 0, Timing{CommitTimeout: 50 * time.Millisecond}, func(t *testing.T, c *cluster) {
		leader := c.leader()
		for i := range 5 {
			leader.propose(fmt.Sprint(i))
		}
		c.caughtUp(leader, c.nodes...)
		time.Sleep(time.Second)
		before := c.wires.sent(kindAppend)
		time.Sleep(20 * time.Second)
		if n := c.wires.sent(kindAppend) - before; n > 20 {
			t.Errorf("%d requests to append nothing in 20 s", n)
		}
		again := c.others(leader)[0]
		again.stop()
		again.machine = &memoryMachine{}
		again.start()
		c.caughtUp(leader, again)
	})
}
