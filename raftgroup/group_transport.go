package raftgroup

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// groupTransport adds the leader's side of replication to a transport: stepping down, delayed
// batches, sending ahead, resending and waiting for the unstable log. It also lets a candidate wait for slow voters.
type groupTransport struct {
	*transport
	g       *Group
	flights flightTable
	ballot  ballot
	// resending is set while resend is scheduled or running.
	resending atomic.Bool
	// snapshots counts the snapshots that are being sent.
	snapshots atomic.Int32
	// silentTerm is the last term in which StepDown was called, or 0.
	silentTerm atomic.Uint64
}

// AppendEntries sends entries or a heartbeat, unless the leader is stepping down. It withholds a
// follower's acknowledgement until the entries are also durable locally, because Raft counts its own
// log as soon as it has appended.
func (t *groupTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if req.Term == t.silentTerm.Load() {
		return errSteppingDown
	}
	if isHeartbeat(req) {
		return t.transport.AppendEntries(id, to, req, resp)
	}
	flights := t.flights.take(to, req)
	send := func() error { return t.sendAhead(to, flights, req, resp) }
	switch {
	case len(req.Entries) == 0:
		return t.appendWith(send, to, req, resp)
	case len(flights) == 0:
		t.joinBarrier(req)
		t.fillAppend(to, req)
		t.delayNonQuorum(to, req)
		t.speeds.begin(string(to), time.Now())
	default:
		t.speeds.begin(string(to), flights[0].sent)
	}
	err := t.appendWith(send, to, req, resp)
	t.speeds.end(string(to), err == nil && resp.Success)
	if err != nil {
		t.resend()
	}
	if err != nil || !resp.Success {
		return err
	}
	return t.g.store.log.unstable.await(t.ctx, req.Entries[len(req.Entries)-1].Index)
}

// InstallSnapshot streams a snapshot and calls OnSnapshotSent once it is installed.
func (t *groupTransport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	err := t.sendSnapshot(id, to, req, resp, data)
	if err != nil {
		t.awaitFollower(to) // This wait must not count as a snapshot in flight, which excuses a stalled leader.
	}
	return err
}

func (t *groupTransport) sendSnapshot(
	id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	t.speeds.markLagging(string(to))
	t.snapshots.Add(1)
	defer t.snapshots.Add(-1)
	t.followers.beginSnapshot(to)
	err := t.transport.InstallSnapshot(id, to, req, resp, data)
	if err != nil || !resp.Success {
		return err
	}
	t.followers.recordSnapshot(to, req)
	if t.g.cfg.OnSnapshotSent != nil {
		t.g.cfg.OnSnapshotSent(string(id))
	}
	return nil
}
