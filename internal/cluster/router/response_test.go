package router

import (
	"errors"
	"fmt"
	"testing"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router/scanmerge"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// Any other error is sent as "not the leader", upon which the caller repeats a write as a new one.
func TestErrorsSurviveTheResponse(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		for _, want := range []error{partition.ErrUncertain, partition.ErrQueueFull, partition.ErrNoTimestamp, locktable.ErrTooManyWaiters, mvcc.ErrDamaged,
			ErrDiskLow, keyqueue.ErrTimeout} {
			if _, err := s.DecodeResponse(1, "leader", EncodeResponse(nil, nil, fmt.Errorf("wrapped: %w", want)), 1); !errors.Is(err, want) {
				t.Errorf("%q became %q", want, err)
			}
		}
	})
}

// A write without a request ID would be applied again each time that it is resent.
func TestMalformedWriteRequestsAreRejected(t *testing.T) {
	batch, id := fsm.RequestBatch{set(lowKey)}, fsm.RequestID{Incarnation: 1, Seq: 1}
	one, encoded := []fsm.RequestBatch{batch}, fsm.AppendBatch(nil, batch)
	for i, m := range []writeRequest{
		{1, id, one, encoded}, {1, fsm.RequestID{Seq: 1}, one, encoded}, {1, fsm.RequestID{Incarnation: 1}, one, encoded},
		{1, id, nil, nil}, {1, id, append(one, batch), encoded}, {1, id, one, fsm.AppendBatch(nil, nil)},
	} {
		if _, err := codec.Decode[writeRequest](m.encode(nil)); (err == nil) != (i == 0) {
			t.Errorf("request %d: %v", i, err)
		}
	}
}

// These requests bypass the log, so they must not carry writes.
func TestMalformedReadRequestsAreRejected(t *testing.T) {
	reads, writes := []op.Op{get(lowKey)}, []op.Op{set(lowKey)}
	for i, all := range [][]partition.SnapshotRead{{{At: 1, Ops: reads}}, nil, {{Ops: reads}}, {{At: 1}}, {{At: 1, Ops: writes}}} {
		if m := (readSnapshotsRequest{reads: all}); m.Valid() != (i == 0) {
			t.Errorf("snapshot reads %d: Valid is %v", i, m.Valid())
		}
	}
	scan, parts := []op.Op{&op.Scan{Space: op.SpaceKey, ByName: true}}, []scanmerge.Part{{}}
	for i, m := range []scanRequest{
		{1, scan, parts}, {mvcc.Latest, scan, parts}, {1, nil, parts}, {1, scan, nil}, {1, writes, parts}, {1, []op.Op{&op.Scan{Space: op.SpaceKey}}, parts},
	} {
		if m.Valid() != (i == 0) {
			t.Errorf("scan %d: Valid is %v", i, m.Valid())
		}
	}
}

func TestLeaderRefusesForwardedWritesOnAFullDisk(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.diskFull.Store(true)
		s.replica = func(uint32) *partition.Replica { return new(partition.Replica) }
		response, _ := server{s.Router}.write(s.ctx, writeRequest{partition: 1, batches: []fsm.RequestBatch{{get(lowKey)}, {get(lowKey), set(lowKey)}}})
		if _, err := s.DecodeResponse(1, "self", response, 3); err != ErrDiskLow {
			t.Errorf("the write ended with %v", err)
		}
	})
}

// A request can arrive after the node has dropped its replica.
func TestNodeWithoutAReplicaRefusesRequests(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.mergedInto = func(uint32) *partition.Replica { return nil }
		node := server{s.Router}
		write, _ := node.write(s.ctx, writeRequest{partition: 1})
		read, _ := node.read(s.ctx, readRequest{partition: 1})
		snapshots, _ := node.readSnapshots(s.ctx, readSnapshotsRequest{partition: 1})
		for i, response := range [][]byte{write, read, snapshots} {
			if _, err := s.DecodeResponse(1, "self", response, 1); err != partition.ErrNotLeader {
				t.Errorf("request %d ended with %v", i, err)
			}
		}
		if resp, err := node.scanAtGate(s.ctx, scanRequest{parts: []scanmerge.Part{{Partition: 1}}}); err != nil || len(resp.Items) > 0 {
			t.Errorf("the scan returned %+v, %v", resp, err)
		}
	})
}
