package raftgroup

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft sends a follower one append at a time, because its own pipeline is not usable (see
// AppendEntriesPipeline). While such a call waits for a distant follower, the transport therefore
// sends the entries that the leader appends meanwhile. When Raft asks to send those, its call joins
// the message in flight. Invariants:
//
//  1. Raft could have sent every such message itself. It holds only entries of the request's term,
//     which this replica created as the leader. It continues the previous message, and its commit
//     index is from that term.
//  2. Raft learns only of a success that the follower has returned for the entries of its request.
//     After any other outcome the messages in flight are forgotten. If a message that was sent ahead
//     has failed, perhaps because it overtook another, the request is sent again.

// flight is an append that was sent. resp and err are set before done is closed.
type flight struct {
	req  raft.AppendEntriesRequest
	sent time.Time
	resp raft.AppendEntriesResponse
	err  error
	done chan struct{}
}

// lastOf returns the position of the last entry of a request, or else of the entry before it.
func lastOf(req *raft.AppendEntriesRequest) logPosition {
	if n := len(req.Entries); n > 0 {
		return logPosition{req.Entries[n-1].Term, req.Entries[n-1].Index}
	}
	return logPosition{req.PrevLogTerm, req.PrevLogEntry}
}

// flightTable holds each follower's appends that Raft has not asked for yet, in log order. A call
// removes them while it runs, because the call of an earlier term may not have returned.
type flightTable struct {
	mu sync.Mutex
	by map[raft.ServerAddress][]*flight
}

// take removes a follower's flights. It returns them if the first one holds the entry after the
// request's previous entry.
func (t *flightTable) take(to raft.ServerAddress, req *raft.AppendEntriesRequest) []*flight {
	t.mu.Lock()
	defer t.mu.Unlock()
	flights := t.by[to]
	delete(t.by, to)
	if len(flights) == 0 {
		return nil
	}
	first := &flights[0].req
	if first.Term != req.Term || req.PrevLogEntry < first.PrevLogEntry || req.PrevLogEntry >= lastOf(first).index {
		return nil
	}
	return flights
}

func (t *flightTable) keep(to raft.ServerAddress, flights []*flight) {
	if len(flights) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.by == nil {
		t.by = map[raft.ServerAddress][]*flight{}
	}
	t.by[to] = flights
}

// maySendAhead reports whether a follower is distant, has the entries before the request, and is
// needed for a quorum.
func (t *groupTransport) maySendAhead(to raft.ServerAddress, req *raft.AppendEntriesRequest) bool {
	return t.mux.spacing(string(to)) > 0 && req.PrevLogEntry > 0 && t.followers.matched(to, req.Term) == req.PrevLogEntry &&
		!t.speeds.mayDelay(string(to), t.g.voters.load())
}

// sendAhead is transport.sendAppend, given the flights that take has returned. Like
// limitAppendSize, it may truncate req to the entries that the response covers.
func (t *groupTransport) sendAhead(
	to raft.ServerAddress, flights []*flight, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	more := t.maySendAhead(to, req)
	if len(flights) == 0 && !more {
		return t.sendAppend(to, req, resp)
	}
	own := len(flights) == 0 || len(req.Entries) == 0
	if own {
		request := *req
		if more && len(flights) == 0 { // Two messages that leave together may be handled in any order.
			t.extend(&request)
		}
		flights = slices.Insert(flights, 0, t.launch(to, request))
	}
	first := flights[0]
	if more {
		flights = t.launchUntil(first.done, to, flights)
	}
	<-first.done
	*resp = first.resp
	if first.err != nil || !resp.Success {
		if own || resp.Term > req.Term {
			return first.err
		}
		return t.sendAhead(to, nil, req, resp)
	}
	if acked := lastOf(&first.req).index; acked <= lastOf(req).index {
		req.Entries, flights = req.Entries[:acked-req.PrevLogEntry], flights[1:]
	}
	t.flights.keep(to, flights)
	return nil
}

// launchUntil sends the entries that follow the flights as they are appended, until done is closed.
func (t *groupTransport) launchUntil(done <-chan struct{}, to raft.ServerAddress, flights []*flight) []*flight {
	for len(flights) < InFlightMax {
		prev := &flights[len(flights)-1].req
		if entryBytes(prev.Entries) > aheadBytesMax {
			break
		}
		added, last, next := t.g.store.log.unstable.nextAdd(), lastOf(prev), *prev
		next.PrevLogTerm, next.PrevLogEntry, next.Entries = last.term, last.index, nil
		t.extend(&next)
		if len(next.Entries) > 0 {
			flights = append(flights, t.launch(to, next))
		}
		select {
		case <-added:
		case <-done:
			return flights
		}
	}
	return flights
}

// aheadBytesMax is the size of an append after which nothing is sent ahead, because the network lets
// small messages overtake large ones.
const aheadBytesMax = LargeBytes / 2

// extend adds the entries that follow a request in the log, and the current commit index.
func (t *groupTransport) extend(req *raft.AppendEntriesRequest) {
	req.Entries = slices.Clip(req.Entries)
	for size := entryBytes(req.Entries); size <= aheadBytesMax; {
		e := new(raft.Log)
		if t.g.store.log.GetLog(lastOf(req).index+1, e) != nil || e.Term != req.Term {
			break
		}
		req.Entries, size = append(req.Entries, e), size+len(e.Data)
	}
	req.LeaderCommitIndex = min(max(req.LeaderCommitIndex, t.g.commitIn(req.Term)), lastOf(req).index)
	limitAppendSize(req)
}

// commitIn returns the commit index, or 0 if the replica has left a term. A later leader may have
// committed other entries than this one has sent.
func (g *Group) commitIn(term uint64) uint64 {
	inst := g.instance.Load()
	if inst == nil {
		return 0
	}
	if commit := inst.raft.CommitIndex(); inst.raft.CurrentTerm() == term {
		return commit
	}
	return 0
}

// launch sends an append without waiting for the response.
func (t *transport) launch(to raft.ServerAddress, req raft.AppendEntriesRequest) *flight {
	f := &flight{req: req, sent: time.Now(), done: make(chan struct{})}
	send := func() {
		defer close(f.done)
		f.err = t.sendAppend(to, &f.req, &f.resp)
	}
	if !t.tasks.Go(send) {
		f.err = errTransportClosed
		close(f.done)
	}
	return f
}

func entryBytes(entries []*raft.Log) (size int) {
	for _, e := range entries {
		size += len(e.Data)
	}
	return size
}
