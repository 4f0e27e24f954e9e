package raftgroup

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// timeoutNow returns a leader's request to campaign.
func timeoutNow(from *node) *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from.id), Addr: []byte(from.id)}
}

// vote requests a node's vote as in a leadership transfer. The candidate's log ends at index last
// in lastTerm.
func (n *node) vote(from *node, term, lastTerm, last uint64) (granted bool) {
	request := &raft.RequestVoteRequest{RPCHeader: timeoutNow(from).RPCHeader, Term: term, LastLogIndex: last, LastLogTerm: lastTerm, LeadershipTransfer: true}
	var response raft.RequestVoteResponse
	answer, err := n.host.mux.HandleCall(n.c.t.Context(), encodeRequest(putRequest(nil, kindVote, 7), request))
	if err = errors.Join(err, decodeResponse(answer, &response)); err != nil {
		n.c.t.Error(err)
	}
	return response.Granted
}

func testConfiguration() raft.Configuration {
	return raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "addr-a"}}}
}

// installOn sends a snapshot to a node, as a leader would.
func installOn(from, to *node, meta *raft.SnapshotMeta, data io.Reader) error {
	req := &raft.InstallSnapshotRequest{RPCHeader: timeoutNow(from).RPCHeader, SnapshotVersion: 1, Term: from.group.Term(),
		LastLogIndex: meta.Index, LastLogTerm: meta.Term, Configuration: raft.EncodeConfiguration(meta.Configuration),
		ConfigurationIndex: meta.ConfigurationIndex}
	var resp raft.InstallSnapshotResponse
	err := from.group.instance.Load().transport.InstallSnapshot("", raft.ServerAddress(to.id), req, &resp, data)
	if err == nil && !resp.Success {
		err = errTest
	}
	return err
}
