package raftgroup

import (
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// groupTransport closes once: Raft closes its transport after it has stopped, and here it is closed before, to end what is under way.
type groupTransport struct {
	*transport
	once     sync.Once
	stall    *stall
	limit    time.Duration // of a stall
	unstable *unstableLog

	voters *voters
	speeds followerSpeeds
	resend resend
	sent   func(to string) // GroupConfig.OnSnapshotSent
}

// AppendEntries sends entries, or a heartbeat, unless the log hangs. Raft learns that a follower has entries only when this node's own
// log has them durably too, for Raft takes its own log for durable as soon as it was appended to.
func (t *groupTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.stall.exceeds(t.limit) {
		return errStalled
	}
	if len(req.Entries) == 0 {
		return t.transport.AppendEntries(id, to, req, resp)
	}
	t.delayNonQuorum(to, req)
	t.speeds.begin(string(to))
	err := t.transport.AppendEntries(id, to, req, resp)
	t.speeds.end(string(to))
	if err != nil {
		t.resend.failed()
	}
	if err != nil || !resp.Success {
		return err
	}
	return t.unstable.await(t.ctx, req.Entries[len(req.Entries)-1].Index)
}

// InstallSnapshot streams a snapshot, and tells when it is installed.
func (t *groupTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := t.transport.InstallSnapshot(id, to, req, resp, data)
	if err == nil && resp.Success && t.sent != nil {
		t.sent(string(id))
	}
	return err
}

func (t *groupTransport) Close() (err error) {
	t.once.Do(func() { err = t.transport.Close() })
	return err
}
