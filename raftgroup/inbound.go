package raftgroup

import (
	"context"
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// errSnapshotRedundant ends a snapshot stream that is withheld from Raft because the replica
// already has its contents.
var errSnapshotRedundant = errors.New("snapshot contains nothing new")

// inbound is a request that is queued for Raft.
type inbound struct {
	ctx     context.Context // the caller's context
	command any
	body    *io.PipeReader        // set only for a snapshot
	answer  chan raft.RPCResponse // capacity 1
}

func newInbound(ctx context.Context, command any) *inbound {
	return &inbound{ctx: ctx, command: command, answer: make(chan raft.RPCResponse, 1)}
}

// handle passes a request to Raft and waits for the response.
func (t *transport) handle(ctx context.Context, command any) raft.RPCResponse {
	if r, ok := t.tryHeartbeat(command); ok {
		return r
	}
	in := newInbound(ctx, command)
	if err := t.enqueue(in); err != nil {
		return raft.RPCResponse{Error: err}
	}
	return t.wait(in)
}

// tryHeartbeat passes a heartbeat to Raft's fast-path handler. It returns false if the request must
// go through the main loop instead.
//
// The handler runs concurrently with the main loop, so that a slow disk does not cost the group its
// leader. But it reads the term and state and then writes them, which could undo a newer term that
// the main loop has voted in meanwhile. The replica is therefore held in its term while the handler
// runs.
func (t *transport) tryHeartbeat(command any) (r raft.RPCResponse, ok bool) {
	m, is := command.(*raft.AppendEntriesRequest)
	if e := t.elector.Load(); is && e != nil {
		e.heard(m)
	}
	beat := t.heartbeat.Load()
	if !is || !isHeartbeat(m) || beat == nil {
		return r, false
	}
	release, ok := t.state.HoldTerm(m.Term)
	if !ok {
		return r, false
	}
	defer release()
	return t.passHeartbeat(*beat, command), true
}

func (t *transport) passHeartbeat(beat func(raft.RPC), command any) raft.RPCResponse {
	if !t.tasks.Enter() {
		return raft.RPCResponse{Error: errTransportClosed}
	}
	defer t.tasks.Leave()
	answer := make(chan raft.RPCResponse, 1)
	beat(raft.RPC{Command: command, RespChan: answer})
	select {
	case r := <-answer:
		return r
	default: // Raft is shutting down
		return raft.RPCResponse{Error: raft.ErrRaftShutdown}
	}
}

// enqueue never blocks, because a slow group must not stall the network.
func (t *transport) enqueue(in *inbound) error {
	select {
	case t.queue <- in:
		return nil
	default:
		return errQueueFull
	}
}

// wait waits for the response. Raft may still handle a request whose caller has stopped waiting.
func (t *transport) wait(in *inbound) raft.RPCResponse {
	select {
	case r := <-in.answer:
		if t.ctx.Err() != nil {
			// The transport was disconnected, so Raft's response may no longer be true.
			return raft.RPCResponse{Error: errTransportClosed}
		}
		return r
	case <-in.ctx.Done():
		return raft.RPCResponse{Error: in.ctx.Err()}
	case <-t.ctx.Done():
		return raft.RPCResponse{Error: errTransportClosed}
	}
}

// handleInstall passes a snapshot to Raft. It copies the bytes through a pipe because body is valid
// only until the return, and Raft cannot be told to stop reading.
func (t *transport) handleInstall(ctx context.Context, req *raft.InstallSnapshotRequest, body io.Reader) raft.RPCResponse {
	r, w := io.Pipe()
	abort := func() { _ = w.CloseWithError(errStreamCut) }
	defer abort()
	defer context.AfterFunc(ctx, abort)()
	defer context.AfterFunc(t.ctx, abort)()

	in := newInbound(ctx, req)
	in.body = r
	if err := t.enqueue(in); err != nil {
		return raft.RPCResponse{Error: err}
	}
	if err := copyFrames(lenientWriter{w}, body); err != nil {
		_ = w.CloseWithError(err)
		return raft.RPCResponse{Error: err}
	}
	_ = w.Close()
	return t.wait(in)
}

// lenientWriter discards the rest of a redundant snapshot, so that the stream is read to its end.
type lenientWriter struct{ w *io.PipeWriter }

func (l lenientWriter) Write(p []byte) (int, error) {
	n, err := l.w.Write(p)
	if err == errSnapshotRedundant {
		return len(p), nil
	}
	return n, err
}

// run passes the queued requests to Raft one at a time.
func (t *transport) run() {
	for {
		select {
		case in := <-t.queue:
			for in != nil {
				in = t.answer(in)
			}
		case <-t.ctx.Done():
			return
		}
	}
}

// answer handles a request and its continuations. It returns the next request if it has taken that from the queue.
func (t *transport) answer(in *inbound) (next *inbound) {
	if in.ctx.Err() != nil { // The sender has given up and will retry.
		return nil
	}
	merged, next := t.takeContinuations(in)
	r := t.process(in)
	in.answer <- r
	for _, part := range merged {
		part.answer <- r
	}
	return next
}

// process applies the workarounds to a request and passes it to Raft, unless Raft must not see it.
func (t *transport) process(in *inbound) raft.RPCResponse {
	switch m := in.command.(type) {
	case *raft.AppendEntriesRequest:
		if err := t.admitLeader(in.ctx, m.RPCHeader, claimOfAppend(m)); err != nil {
			return raft.RPCResponse{Error: err}
		}
		adjustAppend(t.state, m)
	case *raft.InstallSnapshotRequest:
		if err := t.admitLeader(in.ctx, m.RPCHeader, claimOfSnapshot(m)); err != nil {
			_ = in.body.CloseWithError(err)
			return raft.RPCResponse{Error: err}
		}
		if !hasSnapshot(t.state, m) {
			return t.deliver(in.ctx, raft.RPC{Command: m, Reader: &sizedReader{src: in.body, req: m}})
		}
		_ = in.body.CloseWithError(errSnapshotRedundant)
		return snapshotResponse(t.deliver(in.ctx, raft.RPC{Command: snapshotProbe(m)}))
	case campaignRequest:
		if !t.elector.Load().confirm(m) {
			return raft.RPCResponse{}
		}
		return t.processElection(in.ctx, newTimeoutNow())
	case *transferRequest:
		if m.term < t.state.Term() {
			return raft.RPCResponse{Error: errTransferOutdated}
		}
		return t.processElection(in.ctx, &m.TimeoutNowRequest)
	default:
		return t.processElection(in.ctx, m)
	}
	return t.deliver(in.ctx, raft.RPC{Command: in.command})
}

// admitLeader returns an error if a request contradicts an applied entry; see divergence.go. A replica that still leads
// first gets a heartbeat in the request's term. It could otherwise apply more entries between the check and the request.
func (t *transport) admitLeader(ctx context.Context, from raft.RPCHeader, claim leaderClaim) error {
	if t.state.Leads() {
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: from, Term: claim.term}
		if r := t.deliver(ctx, raft.RPC{Command: heartbeat}); r.Error != nil {
			return r.Error
		}
	}
	return t.state.CheckLeader(claim)
}

// processElection is process for votes, pre-votes and TimeoutNow.
func (t *transport) processElection(ctx context.Context, command any) raft.RPCResponse {
	if abstains(t.state, command) {
		return refusal(command)
	}
	acceptUnknownCandidate(t.state, command)
	t.bypassSilentLeader(command)
	if m, ok := command.(*raft.RequestVoteRequest); ok {
		t.voteRequest.Store(m)
		defer t.voteRequest.Store(nil)
	}
	r := t.deliver(ctx, raft.RPC{Command: command})
	e := t.elector.Load()
	if resp, ok := r.Response.(*raft.RequestPreVoteResponse); ok && resp.Granted && e != nil {
		resp.Granted = e.grant(command.(*raft.RequestPreVoteRequest)) // A pre-vote changes nothing in Raft.
	}
	return r
}

// abstains reports whether this replica must stay out of an election, as a voter or as the
// candidate.
func abstains(g replicaState, command any) bool {
	var candidate logPosition
	switch m := command.(type) {
	case *raft.RequestVoteRequest:
		candidate = logPosition{m.LastLogTerm, m.LastLogIndex}
	case *raft.RequestPreVoteRequest:
		candidate = logPosition{m.LastLogTerm, m.LastLogIndex}
	default: // TimeoutNow makes this replica the candidate.
		candidate = g.LastPosition()
	}
	return g.Abstains() || g.DiscardedEnd().after(candidate)
}

// refusal rejects an election request without involving Raft. It echoes the candidate's term, which
// neither grants a vote nor ends the campaign.
func refusal(command any) raft.RPCResponse {
	switch m := command.(type) {
	case *raft.RequestVoteRequest:
		return raft.RPCResponse{Response: &raft.RequestVoteResponse{Term: m.Term}}
	case *raft.RequestPreVoteRequest:
		return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{Term: m.Term}}
	default:
		return raft.RPCResponse{Error: errAbstaining}
	}
}

// deliver sends a request to Raft and returns the response. The caller can cancel only until Raft
// has taken the request. After that deliver waits, so that Raft never has two requests at a time.
func (t *transport) deliver(caller context.Context, rpc raft.RPC) raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	rpc.RespChan = answer
	select {
	case t.consumer <- rpc:
	case <-caller.Done():
		return raft.RPCResponse{Error: caller.Err()}
	case <-t.ctx.Done():
		return raft.RPCResponse{Error: errTransportClosed}
	}
	select {
	case r := <-answer:
		return r
	case <-t.ctx.Done():
		return raft.RPCResponse{Error: errTransportClosed}
	}
}
