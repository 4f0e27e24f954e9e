package raftgroup

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/codec"
)

// Coalesced heartbeats. Raft sends each follower a heartbeat a tenth to a fifth of the heartbeat
// timeout after the last response. With many groups that would dominate an idle node's work, so the
// heartbeats of all groups to one node share messages. The next message leaves heartbeatBatcher.gap
// after the last response, by which time all groups of that message have joined again. A follower
// therefore hears from its leader three times per heartbeat timeout, and at least once when many
// groups have just started. That is before a leader or a follower times out.

// heartbeatResponse is one replica's response to a heartbeat.
type heartbeatResponse struct {
	status  byte
	success bool
	term    uint64
	// last and commit are the replica's last log index and commit index.
	last, commit uint64
}

// Values of heartbeatResponse.status. They are part of the wire format.
const (
	heartbeatHandled byte = 0
	// heartbeatResend asks for a separate message, because Raft's main loop must handle the
	// heartbeat.
	heartbeatResend  byte = 1
	heartbeatNoGroup byte = 2
)

// heartbeatBatcher coalesces heartbeats by destination. Several messages to a peer may be in
// flight, so a lost message delays only the heartbeats that it carries.
type heartbeatBatcher struct {
	// gap is the pause between a response and the next message to the same node.
	gap time.Duration
	// timeout limits one message. A later response would be useless.
	timeout time.Duration
	send    func(ctx context.Context, addr string, from raft.RPCHeader, queries []termQuery) ([]heartbeatResponse, error)
	senders *taskgroup.Stopper

	mu    sync.Mutex
	peers map[string]*peerHeartbeats
}

// peerHeartbeats is guarded by heartbeatBatcher.mu.
type peerHeartbeats struct {
	// next is the batch that has not been sent yet, or nil.
	next *heartbeatBatch
	// due is the earliest time to send next.
	due time.Time
}

// heartbeatBatch is one message. heartbeatBatcher.mu guards queries until it is sent. The answers
// and err are set before done is closed.
type heartbeatBatch struct {
	from    raft.RPCHeader
	queries []termQuery
	answers []heartbeatResponse
	err     error
	done    chan struct{}
}

// join adds a heartbeat to the next batch for a peer. It returns the batch and the heartbeat's
// position in it.
func (b *heartbeatBatcher) join(addr string, from raft.RPCHeader, q termQuery) (*heartbeatBatch, int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.peers[addr]
	if p == nil {
		p = &peerHeartbeats{}
		b.peers[addr] = p
	}
	if p.next == nil || len(p.next.queries) == termQueriesMax {
		next := &heartbeatBatch{from: from, done: make(chan struct{})}
		wait := time.Until(p.due)
		if !b.senders.Go(func() { b.run(addr, p, next, wait) }) {
			next.err = errTransportClosed
			close(next.done)
			return next, 0
		}
		p.next = next
	}
	p.next.queries = append(p.next.queries, q)
	return p.next, len(p.next.queries) - 1
}

// run sends a batch after wait.
func (b *heartbeatBatcher) run(addr string, p *peerHeartbeats, next *heartbeatBatch, wait time.Duration) {
	defer close(next.done)
	if wait > 0 {
		clock.Pause(b.senders.Context(), wait)
	}
	b.pause(p, next)
	ctx, cancel := context.WithTimeout(b.senders.Context(), b.timeout)
	defer cancel()
	next.answers, next.err = b.send(ctx, addr, next.from, next.queries)
	b.pause(p, next)
}

// pause closes the batch to further heartbeats and postpones the next one by gap.
func (b *heartbeatBatcher) pause(p *peerHeartbeats, sent *heartbeatBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p.next == sent {
		p.next = nil
	}
	p.due = time.Now().Add(b.gap)
}

// isHeartbeat reports whether a request is a Raft heartbeat, which carries only a term.
func isHeartbeat(m *raft.AppendEntriesRequest) bool {
	return m.Term != 0 && len(m.Entries) == 0 && m.PrevLogEntry == 0 && m.PrevLogTerm == 0 && m.LeaderCommitIndex == 0
}

// sendHeartbeat sends a heartbeat together with those of other groups.
func (t *transport) sendHeartbeat(to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	before := t.followers.acknowledged(to)
	message, place := t.mux.heartbeats.join(string(to), req.RPCHeader, termQuery{Group: t.group, Term: req.Term})
	select {
	case <-message.done:
	case <-t.ctx.Done():
		return errTransportClosed
	}
	switch {
	case errors.Is(message.err, ErrRemote): // The peer does not support coalesced heartbeats.
		return t.send(kindAppend, to, req, resp)
	case message.err != nil:
		return message.err
	}
	a := message.answers[place]
	switch a.status {
	case heartbeatHandled:
		resp.Term, resp.LastLog, resp.Success = a.term, a.last, a.success
		t.followers.recordHeartbeat(to, a)
		t.checkFollower(to, before, req, resp)
		return nil
	case heartbeatNoGroup:
		return errNoGroup
	}
	return t.resendHeartbeat(to, *req, resp)
}

// resendHeartbeat sends a heartbeat to the main loop of a follower that has asked for it. The follower
// may first have to store the term, and a new leader that waited for a slow disk would lose its lease.
// After a short wait, the follower's request therefore counts as a contact, though not as a success.
// No read or commit relies on contacts.
func (t *transport) resendHeartbeat(to raft.ServerAddress, req raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := t.launch(to, req)
	select {
	case <-sent.done:
		*resp = sent.resp
		return sent.err
	case <-time.After(t.mux.heartbeats.gap / 2):
		*resp = raft.AppendEntriesResponse{Term: req.Term}
		return nil
	}
}

// sendHeartbeats sends a batch: kind, header, then group (4 bytes) and term (8 bytes) of each
// heartbeat.
func (m *mux) sendHeartbeats(ctx context.Context, addr string, from raft.RPCHeader, queries []termQuery) ([]heartbeatResponse, error) {
	request := putHeader(append(make([]byte, 0, 64+termQueryBytes*len(queries)), kindHeartbeats), from)
	response, err := m.net.Call(ctx, addr, appendQueries(request, queries))
	if err != nil {
		return nil, err
	}
	return decodeHeartbeatResponses(response, len(queries))
}

// handleHeartbeats passes each heartbeat of a message to its group. None of them waits for the
// disk, so a slow group does not delay the others.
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
		commit = 0 // The log may be complete, but the leader must notice that this replica needs a snapshot.
	}
	r, _ := t.tryHeartbeat(&raft.AppendEntriesRequest{RPCHeader: from, Term: q.Term})
	answer, ok := r.Response.(*raft.AppendEntriesResponse)
	if r.Error != nil || !ok {
		return heartbeatResponse{status: heartbeatResend}
	}
	return heartbeatResponse{success: answer.Success, term: answer.Term, last: answer.LastLog, commit: commit}
}

func appendHeartbeatResponse(b []byte, a heartbeatResponse) []byte {
	b = append(b, a.status)
	if a.status != heartbeatHandled {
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
		a.status = d.Byte()
		if a.status == heartbeatHandled {
			a.success, a.term, a.last, a.commit = d.Bool(), d.Uint(), d.Uint(), d.Uint()
		}
	}
	return answers, d.End()
}
