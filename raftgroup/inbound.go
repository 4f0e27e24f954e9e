package raftgroup

import (
	"context"
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// errNotWanted: Raft was not given the snapshot, for the replica has everything that is in it.
var errSnapshotRedundant = errors.New("snapshot contains nothing new")

// inbound is a request on its way to Raft.
type inbound struct {
	ctx     context.Context // of the caller
	command any
	body    *io.PipeReader        // of a snapshot, else nil
	answer  chan raft.RPCResponse // one slot
}

func newInbound(ctx context.Context, command any) *inbound {
	return &inbound{ctx: ctx, command: command, answer: make(chan raft.RPCResponse, 1)}
}

// handle brings a request to Raft and waits for the answer.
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

// tryHeartbeat has Raft's handler answer a heartbeat. It runs beside Raft's main loop, so that a slow disk does not make the group lose its leader; but
// it looks at the term and the state, and then writes them, and could undo a newer term that the main loop has voted in meanwhile. So the
// replica is held in its term while it runs. Not ok: that can't be, or it is no heartbeat; the request has to go through the main loop.
func (t *transport) tryHeartbeat(command any) (r raft.RPCResponse, ok bool) {
	m, is := command.(*raft.AppendEntriesRequest)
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
	if !t.enter() {
		return raft.RPCResponse{Error: errTransportClosed}
	}
	defer t.leave()
	answer := make(chan raft.RPCResponse, 1)
	beat(raft.RPC{Command: command, RespChan: answer})
	select {
	case r := <-answer:
		return r
	default: // Raft is shutting down
		return raft.RPCResponse{Error: raft.ErrRaftShutdown}
	}
}

// enqueue never waits: a group that is slow must not hold up the network.
func (t *transport) enqueue(in *inbound) error {
	select {
	case t.queue <- in:
		return nil
	default:
		return errQueueFull
	}
}

// wait waits for the answer. A request that the caller waits for no more may still be handled.
func (t *transport) wait(in *inbound) raft.RPCResponse {
	select {
	case r := <-in.answer:
		if t.ctx.Err() != nil {
			return raft.RPCResponse{Error: errTransportClosed} // severed: what Raft has said may not be so any more
		}
		return r
	case <-in.ctx.Done():
		return raft.RPCResponse{Error: in.ctx.Err()}
	case <-t.ctx.Done():
		return raft.RPCResponse{Error: errTransportClosed}
	}
}

// handleInstall brings a snapshot to Raft. The bytes are read here and handed over, because body may be read only until the return,
// and Raft cannot be made to leave it alone: what it reads from is closed then.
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

// lenientWriter takes what is not wanted and drops it, so that the stream is read to its end.
type lenientWriter struct{ w *io.PipeWriter }

func (l lenientWriter) Write(p []byte) (int, error) {
	n, err := l.w.Write(p)
	if err == errSnapshotRedundant {
		return len(p), nil
	}
	return n, err
}

// run gives Raft the requests of the queue one by one.
func (t *transport) run() {
	defer t.running.Done()
	for {
		select {
		case in := <-t.queue:
			if in.ctx.Err() == nil { // else nobody waits for it any more, and it will be sent again
				in.answer <- t.process(in)
			}
		case <-t.ctx.Done():
			return
		}
	}
}

// process has Raft answer a request, unless it is one of those that Raft must not see.
func (t *transport) process(in *inbound) raft.RPCResponse {
	switch m := in.command.(type) {
	case *raft.AppendEntriesRequest:
		adjustAppend(t.state, m)
	case *raft.InstallSnapshotRequest:
		if !hasSnapshot(t.state, m) {
			return t.deliver(in.ctx, raft.RPC{Command: m, Reader: &sizedReader{src: in.body, req: m}})
		}
		_ = in.body.CloseWithError(errSnapshotRedundant)
		return snapshotResponse(t.deliver(in.ctx, raft.RPC{Command: snapshotProbe(m)}))
	default:
		if abstains(t.state, m) {
			return refusal(m)
		}
		acceptUnknownCandidate(t.state, m)
		t.bypassSilentLeader(m)
	}
	return t.deliver(in.ctx, raft.RPC{Command: in.command})
}

// abstains tells whether this replica must take no part in an election, as who is asked for a vote, or who asks.
func abstains(g replicaState, command any) bool {
	var candidate logPosition
	switch m := command.(type) {
	case *raft.RequestVoteRequest:
		candidate = logPosition{m.LastLogTerm, m.LastLogIndex}
	case *raft.RequestPreVoteRequest:
		candidate = logPosition{m.LastLogTerm, m.LastLogIndex}
	default: // it is told to stand for election itself
		candidate = g.LastPosition()
	}
	return g.Abstains() || g.DiscardedEnd().after(candidate)
}

// refusal answers a request that has to do with elections in place of Raft. The candidate's own term in the answer neither grants nor
// ends anything.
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

// deliver has Raft answer. A caller that leaves before Raft has taken the request takes it back; once taken, its end is waited for, so that
// Raft is never given two at a time.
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
