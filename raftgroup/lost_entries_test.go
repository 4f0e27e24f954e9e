package raftgroup

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"
)

func TestCheckResponse(t *testing.T) {
	// send begins a request whose last entry is end. The result receives its response.
	type respond func(last uint64, success bool) (lost bool)
	var p *followerTracker
	send := func(term, end uint64) respond {
		before := p.acknowledged("b")
		return func(last uint64, success bool) bool {
			req := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: end}
			return p.checkResponse("b", before, req, &raft.AppendEntriesResponse{Term: term, LastLog: last, Success: success})
		}
	}
	// Each history begins when the follower has acknowledged entry 10 in term 3.
	for name, tc := range map[string]struct {
		history func() (lost bool)
		want    bool
	}{
		"heartbeat with a shorter log": {func() bool { return send(3, 0)(9, true) }, true},
		"rejection with a shorter log": {func() bool { return send(3, 12)(9, false) }, true},
		"loss after a late response":   {func() bool { return send(3, 4)(10, true) || send(3, 0)(9, true) }, true},
		"the same log":                 {func() bool { return send(3, 0)(10, true) }, false},
		"an overtaking append":         {func() bool { return send(3, 14)(10, false) }, false},
		"a later term":                 {func() bool { return send(5, 0)(9, true) || send(5, 0)(8, true) }, false},
		"a recreated replica":          {func() bool { return send(3, 0)(0, true) || send(3, 0)(4, true) }, false},
		"a snapshot after a rejection": {func() bool { return send(3, 10)(10, false) || send(3, 0)(7, true) }, false},
		"an overtaken heartbeat": {func() bool {
			heartbeat := send(3, 0)
			return send(3, 12)(10, true) || heartbeat(10, true)
		}, false},
		"a late response of a destroyed replica": {func() bool {
			late := send(3, 12)
			return send(3, 0)(0, true) || late(10, true) || send(3, 0)(4, true)
		}, false},
		"a late response of an earlier term": {func() bool {
			late := send(3, 12)
			return send(5, 8)(10, true) || late(10, true) || send(5, 0)(8, true)
		}, false},
		"a follower of a newer leader": {func() bool {
			return p.checkResponse("b", p.acknowledged("b"), beat(3), &raft.AppendEntriesResponse{Term: 4, LastLog: 9})
		}, false},
	} {
		p = &followerTracker{}
		send(3, 10)(8, true)
		if got := tc.history(); got != tc.want {
			t.Errorf("%s: lost is %t", name, got)
		}
	}
}

func TestLeaderWarnsOfLostEntries(t *testing.T) {
	// The follower's first response is to a message of this kind.
	for name, kind := range map[string]byte{"heartbeat": kindHeartbeats, "append": kindAppend} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
				leader := c.leader()
				leader.propose("kept")
				c.caughtUp(leader, c.nodes...)
				follower := c.others(leader)[0]
				rewind := follower.backUp()
				leader.propose("lost")
				c.caughtUp(leader, follower)
				time.Sleep(time.Second) // In virtual time, the acknowledgement arrives.
				rewind()
				follower.start()
				c.wires.set(func() {
					c.wires.before = func(_, to string, request []byte) error {
						if to == follower.id && request[0] != kind {
							return errCut
						}
						return nil
					}
				})
				leader.propose("next")
				c.until("the leader has warned", func() bool { return leader.lossWarnings() > 0 })
				c.wires.set(func() { c.wires.before = nil })
				c.caughtUp(leader, follower)
			})
		})
	}
}

// A late copy of an append fills a recreated replica, so the leader never sees its log empty.
func TestRecreatedReplicaHasLostNoEntries(t *testing.T) {
	inCluster(t, 2, 1, Timing{}, func(t *testing.T, c *cluster) {
		leader, follower := c.leader(c.nodes[:2]...), c.nodes[2]
		var first atomic.Pointer[[]byte]
		c.wires.set(func() {
			c.wires.before = func(_, to string, request []byte) error {
				if _, command, _ := leader.host.mux.route(request, false); to == follower.id && request[0] == kindAppend {
					if m := command.(*raft.AppendEntriesRequest); m.PrevLogEntry == 0 && len(m.Entries) > 0 {
						late := slices.Clone(request)
						first.CompareAndSwap(nil, &late)
					}
				}
				return nil
			}
		})
		join := func() {
			if err := leader.group.AddNonvoter(t.Context(), Peer{ID: follower.id, Addr: follower.id}); err != nil {
				t.Fatal(err)
			}
			for i := range 3 {
				leader.propose(fmt.Sprint(i))
				c.caughtUp(leader, follower)
			}
		}
		join()
		if err := leader.group.Remove(t.Context(), follower.id); err != nil {
			t.Fatal(err)
		}
		follower.recreate()
		if _, err := follower.host.mux.HandleCall(t.Context(), *first.Load()); err != nil || follower.group.Status().Last == 0 {
			t.Fatal("the late copy was not stored:", err)
		}
		join()
		if leader.lossWarnings() > 0 {
			t.Error("the leader has warned")
		}
	})
}

func TestLossWarningsAreLimitedPerFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		w := lossWarnings{logger: zerolog.New(&log)}
		for range 2 {
			for group := range uint32(5) {
				w.warn(group, "b", 10, 9)
				w.warn(group, "c", 10, 9)
			}
			time.Sleep(time.Minute)
		}
		if lines := strings.Count(log.String(), "\n"); lines != 4 {
			t.Errorf("%d warnings about two followers in two minutes:\n%s", lines, &log)
		}
	})
}
