package raftgroup

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

func TestFollowerMergesQueuedAppends(t *testing.T) {
	entry := func(term, prevTerm, index, commit uint64) any {
		return &raft.AppendEntriesRequest{RPCHeader: someHeader, Term: term, PrevLogTerm: prevTerm, PrevLogEntry: index - 1,
			LeaderCommitIndex: commit, Entries: []*raft.Log{{Term: 2, Index: index}}}
	}
	large := entry(2, 2, 22, 20)
	large.(*raft.AppendEntriesRequest).Entries[0].Data = make([]byte, appendBytesMax)
	for name, c := range map[string]struct {
		queued []any
		want   []string // first index, last index and commit index of each request that Raft gets
	}{
		"a run":           {[]any{entry(2, 2, 22, 20), entry(2, 2, 23, 21), entry(2, 2, 24, 20)}, []string{"22 24 21"}},
		"a later commit":  {[]any{entry(2, 2, 22, 30), entry(2, 2, 23, 21)}, []string{"22 23 22"}},
		"a gap":           {[]any{entry(2, 2, 22, 20), entry(2, 2, 24, 20), entry(2, 2, 25, 20)}, []string{"22 22 20", "24 25 20"}},
		"a copy":          {[]any{entry(2, 2, 22, 20), entry(2, 2, 22, 20)}, []string{"22 22 20", "22 22 20"}},
		"another leader":  {[]any{entry(2, 2, 22, 20), entry(3, 2, 23, 20)}, []string{"22 22 20", "23 23 20"}},
		"another history": {[]any{entry(2, 2, 22, 20), entry(2, 1, 23, 20)}, []string{"22 22 20", "23 23 20"}},
		"a large append":  {[]any{large, entry(2, 2, 23, 20)}, []string{"22 22 20", "23 23 20"}},
		"a vote between": {[]any{entry(2, 2, 22, 20), &raft.RequestVoteRequest{RPCHeader: someHeader, Term: 3}, entry(2, 2, 23, 20)},
			[]string{"22 22 20", "vote", "23 23 20"}},
	} {
		withTransport(t, func(t *testing.T, r *transportFixture) {
			var waiting []*inbound
			for _, command := range append([]any{entry(2, 2, 21, 20)}, c.queued...) { // The first one keeps Raft busy.
				waiting = append(waiting, newInbound(t.Context(), command))
				r.queue <- waiting[len(waiting)-1]
				synctest.Wait()
			}
			var got []string
			r.serve(func(rpc raft.RPC) {
				seen, resp := "vote", &raft.AppendEntriesResponse{}
				if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
					seen, resp.LastLog = fmt.Sprint(req.PrevLogEntry+1, lastOf(req).index, req.LeaderCommitIndex), lastOf(req).index
				}
				got = append(got, seen)
				rpc.Respond(resp, nil)
			})
			for i, in := range waiting {
				resp := r.wait(in).Response.(*raft.AppendEntriesResponse)
				if req, ok := in.command.(*raft.AppendEntriesRequest); ok && resp.LastLog <= req.PrevLogEntry {
					t.Errorf("%s: request %d has the response to entry %d", name, i, resp.LastLog)
				}
			}
			if !slices.Equal(got[1:], c.want) {
				t.Errorf("%s: Raft got %q, want %q", name, got[1:], c.want)
			}
		})
	}
}
