package raftgroup

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/codec"
)

// Each leader tells each follower that it is there, a tenth to a fifth of the heartbeat timeout after the last answer. Of many groups
// that would be most of what idle nodes do, so the heartbeats of all groups to one node share messages. The next message leaves
// beats.gap after the last answer, when all groups that shared that one have joined again. So a follower hears from its leader three times
// within its heartbeat timeout, and once when many groups have just begun, which is before leaders and followers give up.

// heartbeatResponse is what a replica answered to a heartbeat.
type heartbeatResponse struct {
	status       byte
	success      bool
	term         uint64
	last, commit uint64 // of its log
}

// What became of a heartbeat. The numbers travel between nodes.
const (
	heartbeatHandled byte = 0
	heartbeatResend  byte = 1 // it must go through Raft's main loop: send it in a message of its own
	heartbeatNoGroup byte = 2
)

// heartbeatBatcher gathers heartbeats. Several messages to a peer may be under way, so that one that is lost delays only those in it.
type heartbeatBatcher struct {
	ctx     context.Context
	gap     time.Duration // between the answer to a message and the next one to the same node
	timeout time.Duration // of one message; an answer that comes later is of no use
	send    func(ctx context.Context, addr string, from raft.RPCHeader, queries []termQuery) ([]heartbeatResponse, error)
	running sync.WaitGroup

	mu     sync.Mutex
	peers  map[string]*peerHeartbeats
	closed bool
}

// peerHeartbeats is under beats.mu.
type peerHeartbeats struct {
	next *heartbeatBatch // that is yet to be sent; nil: nobody waits
	due  time.Time       // when the next may be sent
}

// heartbeatBatch is one message. queries are under beats.mu until it is sent; answers and err are set before done is closed.
type heartbeatBatch struct {
	from    raft.RPCHeader
	queries []termQuery
	answers []heartbeatResponse
	err     error
	done    chan struct{}
}

// join adds a heartbeat to the next message to a peer, and returns it with the heartbeat's place.
func (b *heartbeatBatcher) join(addr string, from raft.RPCHeader, q termQuery) (*heartbeatBatch, int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		done := make(chan struct{})
		close(done)
		return &heartbeatBatch{err: errTransportClosed, done: done}, 0
	}
	p := b.peers[addr]
	if p == nil {
		p = &peerHeartbeats{}
		b.peers[addr] = p
	}
	if p.next == nil || len(p.next.queries) == termQueriesMax {
		next := &heartbeatBatch{from: from, done: make(chan struct{})}
		p.next = next
		wait := time.Until(p.due)
		b.running.Go(func() { b.run(addr, p, next, wait) })
	}
	p.next.queries = append(p.next.queries, q)
	return p.next, len(p.next.queries) - 1
}

// run sends a message when its time has come.
func (b *heartbeatBatcher) run(addr string, p *peerHeartbeats, next *heartbeatBatch, wait time.Duration) {
	defer close(next.done)
	if wait > 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-b.ctx.Done():
		}
	}
	b.pause(p, next)
	ctx, cancel := context.WithTimeout(b.ctx, b.timeout)
	defer cancel()
	next.answers, next.err = b.send(ctx, addr, next.from, next.queries)
	b.pause(p, next)
}

// pause has later heartbeats wait for the message after this one.
func (b *heartbeatBatcher) pause(p *peerHeartbeats, sent *heartbeatBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p.next == sent {
		p.next = nil
	}
	p.due = time.Now().Add(b.gap)
}

// close waits for the goroutines; ctx must have ended.
func (b *heartbeatBatcher) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.running.Wait()
}

// isHeartbeat tells whether a request is Raft's heartbeat: it has nothing but a term.
func isHeartbeat(m *raft.AppendEntriesRequest) bool {
	return m.Term != 0 && len(m.Entries) == 0 && m.PrevLogEntry == 0 && m.PrevLogTerm == 0 && m.LeaderCommitIndex == 0
}

// sendHeartbeat sends a heartbeat together with those of other groups.
func (t *transport) sendHeartbeat(to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	message, place := t.mux.heartbeats.join(string(to), req.RPCHeader, termQuery{Group: t.group, Term: req.Term})
	select {
	case <-message.done:
	case <-t.ctx.Done():
		return errTransportClosed
	}
	switch {
	case errors.Is(message.err, ErrRemote): // a node that does not know such messages
		return t.send(kindAppend, to, req, resp)
	case message.err != nil:
		return message.err
	}
	a := message.answers[place]
	switch a.status {
	case heartbeatHandled:
		resp.Term, resp.LastLog, resp.Success = a.term, a.last, a.success
		t.followers.recordHeartbeat(to, a)
		return nil
	case heartbeatNoGroup:
		return errNoGroup
	}
	return t.send(kindAppend, to, req, resp)
}

// sendHeartbeats is how beats are sent: kind, header, then group (4 bytes) and term (8 bytes) of each.
func (m *mux) sendHeartbeats(ctx context.Context, addr string, from raft.RPCHeader, queries []termQuery) ([]heartbeatResponse, error) {
	request := putHeader(append(make([]byte, 0, 64+termQueryBytes*len(queries)), kindHeartbeats), from)
	response, err := m.net.Call(ctx, addr, appendQueries(request, queries))
	if err != nil {
		return nil, err
	}
	return decodeHeartbeatResponses(response, len(queries))
}

// handleHeartbeats hands the heartbeats of a message to their groups. None of them waits for a disk, so that a group that is slow does not
// hold up the others.
func (m *mux) handleHeartbeats(request []byte) []byte {
	d := codec.NewDecoder(request)
	from := decodeHeader(d)
	queries, err := decodeQueries(d.Rest())
	if d.Bad() || err != nil {
		return encodeError(codec.ErrMalformed)
	}
	response := append(make([]byte, 0, 1+8*len(queries)), statusOK)
	for _, q := range queries {
		response = appendHeartbeatResponse(response, m.dispatchHeartbeat(from, q))
	}
	return response
}

func (m *mux) dispatchHeartbeat(from raft.RPCHeader, q termQuery) heartbeatResponse {
	t := m.find(q.Group)
	if t == nil {
		return heartbeatResponse{status: heartbeatNoGroup}
	}
	commit := t.state.Commit()
	if !t.state.Initialized() {
		commit = 0 // its log may have everything, and the leader is to notice nevertheless that it needs a snapshot
	}
	r, _ := t.tryHeartbeat(&raft.AppendEntriesRequest{RPCHeader: from, Term: q.Term})
	answer, ok := r.Response.(*raft.AppendEntriesResponse)
	if r.Error != nil || !ok {
		return heartbeatResponse{status: heartbeatResend}
	}
	return heartbeatResponse{success: answer.Success, term: answer.Term, last: answer.LastLog, commit: commit}
}

func appendHeartbeatResponse(b []byte, a heartbeatResponse) []byte {
	if b = append(b, a.status); a.status != heartbeatHandled {
		return b
	}
	return codec.AppendUint(codec.AppendBool(b, a.success), a.term, a.last, a.commit)
}

func decodeHeartbeatResponses(response []byte, n int) ([]heartbeatResponse, error) {
	body, err := responseBody(response)
	if err != nil {
		return nil, err
	}
	d := codec.NewDecoder(body)
	answers := make([]heartbeatResponse, n)
	for i := range answers {
		a := &answers[i]
		if a.status = d.Byte(); a.status == heartbeatHandled {
			a.success, a.term, a.last, a.commit = d.Bool(), d.Uint(), d.Uint(), d.Uint()
		}
	}
	return answers, d.End()
}
