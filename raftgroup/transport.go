package raftgroup

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/bundle"
)

// transport implements raft.Transport for one group. Incoming requests pass through a queue with
// its own goroutine, so a slow group does not delay others. Heartbeats bypass the queue
// (inbound.go).
type transport struct {
	mux   *mux
	group uint32
	state replicaState

	consumer  chan raft.RPC
	queue     chan *inbound
	heartbeat atomic.Pointer[func(raft.RPC)]
	followers followerTracker
	speeds    followerSpeeds
	// elector is nil until Raft runs.
	elector atomic.Pointer[elector]
	// voteRequest is the vote request that is being passed to Raft, or nil.
	voteRequest atomic.Pointer[raft.RequestVoteRequest]

	// tasks holds the queue's goroutine, the heartbeats that Raft is handling and the appends that were
	// sent ahead. ctx is its context.
	tasks *taskgroup.Stopper
	ctx   context.Context
}

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
	_ raft.WithClose   = (*transport)(nil)
)

var errAbstaining = errors.New("the replica abstains from elections until it has caught up")

func newTransport(m *mux, group uint32, g replicaState) *transport {
	t := &transport{
		mux: m, group: group, state: g,
		consumer: make(chan raft.RPC), queue: make(chan *inbound, inboundQueueMax),
		followers: followerTracker{fresh: m.fresh}, speeds: followerSpeeds{node: &m.speeds, by: map[string]*speed{}},
	}
	t.tasks = taskgroup.NewStopper(context.Background())
	t.ctx = t.tasks.Context()
	return t
}

// Close ends all calls, waits for the goroutines and frees the group's id. Raft may still be
// running: it receives nothing more, and its calls fail at once. Close waits for no response from
// Raft except to a heartbeat. It is idempotent, because the group closes the transport to end calls
// in flight and Raft closes it again.
func (t *transport) Close() error {
	t.tasks.Stop()
	t.mux.forget(t)
	return nil
}

// disconnect stops all traffic without waiting. Raft receives nothing more, its calls fail and its
// responses are dropped. Close must still be called.
func (t *transport) disconnect() { t.tasks.Cancel() }

// Consumer returns the channel from which Raft reads requests.
func (t *transport) Consumer() <-chan raft.RPC { return t.consumer }

// LocalAddr returns the node's address.
func (t *transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.mux.net.LocalAddr()) }

// EncodePeer returns the address as bytes.
func (t *transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer is the reverse of EncodePeer.
func (t *transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler sets Raft's fast-path handler. Until then heartbeats go through the queue.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) { t.heartbeat.Store(&handle) }

// AppendEntriesPipeline is not supported, because Raft's pipeline can hang forever after a follower
// rejects a request (hashicorp/raft#612, #614, #666).
func (t *transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// AppendEntries sends entries, or a heartbeat.
func (t *transport) AppendEntries(
	_ raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if !isHeartbeat(req) {
		return t.appendWith(func() error { return t.sendAppend(to, req, resp) }, to, req, resp)
	}
	err := t.sendHeartbeat(to, req, resp)
	if err == nil {
		t.followers.markReachable(to)
	}
	return err
}

// appendWith handles an append that is no heartbeat. It calls send unless the follower need not see it.
func (t *transport) appendWith(
	send func() error, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if t.followers.answerLocally(to, req, resp) {
		return nil
	}
	limitAppendSize(req)
	err := send()
	// A single failure after a success may be a lost message, which is retried soon.
	if answered := t.followers.recordAppend(to, req, resp, err); err != nil && !answered {
		t.awaitFollower(to)
	}
	return err
}

// RequestVote requests a vote. A replica that abstains cannot campaign, because that is a vote for
// itself.
func (t *transport) RequestVote(
	_ raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if abstains(t.state, req) {
		return errAbstaining
	}
	return t.send(kindVote, to, req, resp)
}

// RequestPreVote asks whether a peer would grant its vote.
func (t *transport) RequestPreVote(
	_ raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if abstains(t.state, req) {
		return errAbstaining
	}
	return t.send(kindPreVote, to, req, resp)
}

// TimeoutNow makes another replica campaign at once.
func (t *transport) TimeoutNow(_ raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.send(kindTimeoutNow, to, &transferRequest{*req, t.state.Term()}, resp)
}

// InstallSnapshot streams a snapshot. It ignores req.Size, because the stream marks its own end.
func (t *transport) InstallSnapshot(
	_ raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	idle := time.AfterFunc(t.mux.idleTimeout, cancel)
	defer idle.Stop()
	body := &idleReader{newFrameWriter(&limitedReader{data, t.mux.limiter, ctx}), idle, t.mux}
	response, err := t.mux.net.Stream(ctx, string(to), encodeRequest(putRequest(nil, kindInstall, t.group), req), body)
	if err != nil {
		return err
	}
	return decodeResponse(response, resp)
}

func (t *transport) send(kind byte, to raft.ServerAddress, req, resp any) error {
	return t.call(t.ctx, kind, to, req, resp, 0)
}

// slowAppendMax limits the additional time for an append to a follower with a slow disk.
const slowAppendMax = 3 * callTimeout

// sendAppend gives a follower as much additional time as its last append has taken. Otherwise the appends to a slow
// disk would all time out, although the follower stores them.
func (t *transport) sendAppend(to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) == 0 {
		return t.callAppend(to, req, resp, 0)
	}
	began := time.Now()
	err := t.callAppend(to, req, resp, min(t.followers.appendTime(to, req.Term), slowAppendMax))
	t.followers.recordAppendTime(to, req.Term, time.Since(began), err != nil)
	return err
}

// callAppend is call for an append, and checks the response for lost entries.
func (t *transport) callAppend(to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, extra time.Duration) error {
	before := t.followers.acknowledged(to)
	err := t.call(t.ctx, kindAppend, to, req, resp, extra)
	if err == nil {
		t.checkFollower(to, before, req, resp)
	}
	return err
}

// call sends a request. All groups share the link to a peer, so the timeout allows for all their
// requests in flight.
func (t *transport) call(ctx context.Context, kind byte, to raft.ServerAddress, req, resp any, extra time.Duration) error {
	request := encodeRequest(putRequest(nil, kind, t.group), req)
	defer t.mux.addSending(to, -len(request))
	ctx, cancel := context.WithTimeout(ctx, t.mux.callTimeout+extra+TransferTime(t.mux.addSending(to, len(request))))
	defer cancel()
	response, err := t.reservationFor(to, req).Call(ctx, string(to), request)
	if errors.Is(err, bundle.ErrAlone) {
		response, err = t.mux.net.Call(ctx, string(to), request)
	}
	if err != nil {
		return err
	}
	return decodeResponse(response, resp)
}
