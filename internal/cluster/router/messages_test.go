package router

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router/scanmerge"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// checkMessage checks that m encodes to the concatenation of want, and decodes back to itself.
func checkMessage[T any](t *testing.T, m T, want ...[]byte) {
	t.Helper()
	b := codec.Append(nil, &m)
	if !bytes.Equal(b, slices.Concat(want...)) {
		t.Errorf("%T is encoded as % x, want % x", m, b, slices.Concat(want...))
	}
	if back, err := codec.Decode[T](b); err != nil || !reflect.DeepEqual(back, m) {
		t.Errorf("%+v is decoded as %+v, %v", m, back, err)
	}
}

// Nodes of different versions exchange these bytes.
func TestMessageEncoding(t *testing.T) {
	ops := []op.Op{&op.Get{Key: []byte("k")}}
	batch := fsm.AppendBatch(nil, ops)
	id := fsm.RequestID{Incarnation: 300, Slot: 2, Seq: 9}
	checkMessage(t, writeRequest{7, id, []fsm.RequestBatch{ops}, batch}, []byte{7, 0xac, 2, 2, 9, 1}, batch)
	checkMessage(t, readRequest{partition: 7, at: 5, ops: ops}, []byte{7, 5}, batch)
	confirmer := partition.Confirmer{Node: "a", Terms: []partition.KnownTerm{{Partition: 7, Term: 3}}}
	checkMessage(t, readRequest{7, 5, ops, confirmer}, []byte{7, 5}, batch, []byte{1, 'a', 1, 7, 3})
	reads := []partition.SnapshotRead{{At: 5, Ops: ops}, {At: 6, Ops: ops}}
	checkMessage(t, readSnapshotsRequest{partition: 7, reads: reads}, []byte{7, 2, 5}, batch, []byte{6}, batch)
	scan, part := &op.Scan{Space: op.SpaceKey, ByName: true, Limit: 3}, placement.Range{ID: 7, From: atSlot(1), To: atSlot(2)}
	checkMessage(t, scanRequest{5, []op.Op{scan}, []scanmerge.Part{{Partition: part.ID, From: part.From, To: part.To}}}, []byte{5}, fsm.AppendBatch(nil, fsm.RequestBatch{scan}),
		[]byte{7}, op.AppendPosition(nil, part.From), op.AppendPosition(nil, part.To))
	checkMessage(t, forUser[readRequest]{"u", readRequest{partition: 7, at: 5, ops: ops}}, []byte{1, 'u', 7, 5}, batch)
	checkMessage(t, forUser[scanRequest]{"u", scanRequest{5, []op.Op{scan}, []scanmerge.Part{{Partition: 7}}}}, []byte{1, 'u', 5},
		fsm.AppendBatch(nil, fsm.RequestBatch{scan}), []byte{7}, op.AppendPosition(nil, op.Position{}), op.AppendPosition(nil, op.Position{}))
	checkMessage(t, scanResponse{})
	checkMessage(t, closeAtRequest{at: 5, follower: "f", partitions: []uint32{7, 8}}, []byte{5, 1, 'f', 0, 0, 7, 8})
	checkMessage(t, closeAtResponse{Items: []closedIndex{{Applied: 4, Commit: raftgroup.Commit{Term: 2, Index: 6}}}}, []byte{4, 2, 6})
}

func TestReadRequestRejectsWrites(t *testing.T) {
	m := readRequest{partition: 7, at: 5, ops: []op.Op{&op.Set{Key: []byte("k")}}}
	if _, err := codec.Decode[readRequest](codec.Append(nil, &m)); err == nil {
		t.Error("a read request with a write was accepted")
	}
}
