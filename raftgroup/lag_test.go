package raftgroup

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestAFollowerAppliesCloseEntriesTogether(t *testing.T) {
	for _, c := range []struct {
		apart time.Duration
		want  []uint64 // the commit indexes that Raft is told
	}{
		{bundleTime, []uint64{20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30}},
		{bundleTime / 4, []uint64{20, 28, 30}}, // the last by no request of the leader
	} {
		inRig(t, func(t *testing.T, r *rig) {
			var told []uint64
			r.serve(func(rpc raft.RPC) {
				req := rpc.Command.(*raft.AppendEntriesRequest)
				if req.LeaderCommitIndex > req.PrevLogEntry || req.PrevLogTerm != 2 || req.Term != 3 {
					t.Errorf("Raft can't tell whether it has what is committed: %+v", req)
				}
				if req.LeaderCommitIndex > 0 {
					told = append(told, req.LeaderCommitIndex)
				}
				rpc.Respond(&raft.AppendEntriesResponse{Term: 3, Success: true}, nil)
			})
			for last := uint64(20); last <= 30; last++ {
				time.Sleep(c.apart)
				req := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: last, PrevLogTerm: 2, LeaderCommitIndex: last, Entries: []*raft.Log{{Index: last + 1, Term: 2}}}
				if err := r.AppendEntries("a", self, req, &raft.AppendEntriesResponse{}); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(lagTime)
			if synctest.Wait(); !slices.Equal(told, c.want) {
				t.Errorf("entries %v apart: told %v, want %v", c.apart, told, c.want)
			}
		})
	}
}
