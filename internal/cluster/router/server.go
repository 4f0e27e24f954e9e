package router

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// The first byte of an answer to rpc.Write and rpc.Read. What follows is the results, or the leader's id if it is known, or a text.
const (
	endResults   byte = 0
	endNotLeader byte = 1
	endFull      byte = 2
	endStopped   byte = 3
	endNoClock   byte = 4
	endUncertain byte = 5
	// 6 is not used.
	endDamaged byte = 7
	endDiskLow byte = 8
	endWaiters byte = 9
	// endMoved: the length of what the partition says of its range, that, and the results, of which some are op.Moved.
	endMoved byte = 10
	// endAbsorbed: what a partition says of its range that has taken over the one that was asked for. Nothing was done.
	endAbsorbed byte = 11
)

var (
	// errDiskLow: the leader's disk is nearly full. Nothing was changed.
	errDiskLow = errors.New("cluster: the leader's disk is nearly full")
)

func appendRead(dst []byte, id uint32, at op.Timestamp, ops []op.Op) []byte {
	dst = binary.AppendUvarint(dst, uint64(id))
	dst = binary.AppendUvarint(dst, uint64(at))
	return fsm.AppendUnit(dst, ops)
}

// takeUint takes a number off a request.
func takeUint(b []byte) (uint64, []byte, error) {
	v, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, rpc.ErrBadRequest
	}
	return v, b[n:], nil
}

func takeID(b []byte) (uint32, []byte, error) {
	v, rest, err := takeUint(b)
	if err != nil || v > 1<<32-1 {
		return 0, nil, rpc.ErrBadRequest
	}
	return uint32(v), rest, nil
}

// handleWrite puts another node's units into the log of a partition that this node leads.
func (n *Router) handleWrite(ctx context.Context, body []byte) ([]byte, error) {
	id, rest, err := takeID(body)
	if err != nil {
		return nil, rpc.Refuse(err)
	}
	var v [4]uint64
	for i := range v {
		if v[i], rest, err = takeUint(rest); err != nil {
			return nil, rpc.Refuse(err)
		}
	}
	number := fsm.Number{Incarnation: op.Timestamp(v[0]), Slot: byte(v[1]), Seq: v[2]}
	units, err := decodeUnits(rest, int(min(v[3], BatchOpsMax)))
	if err != nil || number.Incarnation == 0 || number.Seq == 0 {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	r := n.replica(id)
	if r == nil {
		return n.NoReplicaResponse(id), nil
	}
	if n.checkDisk() != nil && !allFree(units) {
		return []byte{endDiskLow}, nil
	}
	p, err := r.SubmitNumbered(units, rest, number)
	if err != nil {
		return EncodeResponse(r, nil, err), nil
	}
	results, err := p.Await(ctx)
	return EncodeResponse(r, results, err), nil
}

// decodeUnits reads so many units, at least one, none of them empty.
func decodeUnits(b []byte, count int) (units []fsm.Unit, err error) {
	for range count {
		var u fsm.Unit
		if u, b, err = fsm.DecodeUnit(b); err != nil || len(u) == 0 {
			return nil, rpc.ErrBadRequest
		}
		units = append(units, u)
	}
	if len(units) == 0 || len(b) > 0 {
		return nil, rpc.ErrBadRequest
	}
	return units, nil
}

func allFree(units []fsm.Unit) bool {
	for _, u := range units {
		for _, o := range u {
			if !o.ReadOnly() && !frees(o) {
				return false
			}
		}
	}
	return true
}

// decodeReads reads a unit of operations that change nothing.
func decodeReads(b []byte) (ops fsm.Unit, rest []byte, err error) {
	ops, rest, err = fsm.DecodeUnit(b)
	if err != nil || slices.ContainsFunc(ops, func(o op.Op) bool { return !o.ReadOnly() }) {
		return nil, nil, rpc.ErrBadRequest
	}
	return ops, rest, nil
}

// handleRead reads for another node in a partition that this node leads.
func (n *Router) handleRead(ctx context.Context, body []byte) ([]byte, error) {
	id, rest, err := takeID(body)
	if err != nil {
		return nil, rpc.Refuse(err)
	}
	at, rest, err := takeUint(rest)
	if err != nil {
		return nil, rpc.Refuse(err)
	}
	ops, rest, err := decodeReads(rest)
	if err != nil || len(rest) > 0 {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	r := n.replica(id)
	if r == nil {
		return n.NoReplicaResponse(id), nil
	}
	results, err := r.Read(ctx, op.Timestamp(at), ops)
	return EncodeResponse(r, fitting(results), err), nil
}

func appendReads(dst []byte, id uint32, units []*forwarded) []byte {
	dst = binary.AppendUvarint(dst, uint64(id))
	dst = binary.AppendUvarint(dst, uint64(len(units)))
	for _, f := range units {
		dst = binary.AppendUvarint(dst, uint64(f.at))
		dst = fsm.AppendUnit(dst, f.ops)
	}
	return dst
}

// handleReadEach reads as handleRead does, at several timestamps.
func (n *Router) handleReadEach(ctx context.Context, body []byte) ([]byte, error) {
	id, rest, err := takeID(body)
	if err != nil {
		return nil, rpc.Refuse(err)
	}
	count, rest, err := takeUint(rest)
	if err != nil || count > BatchOpsMax {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	reads := make([]partition.PastRead, count)
	for i := range reads {
		if reads[i], rest, err = takePastRead(rest); err != nil {
			return nil, rpc.Refuse(err)
		}
	}
	if len(rest) > 0 || len(reads) == 0 {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	r := n.replica(id)
	if r == nil {
		return n.NoReplicaResponse(id), nil
	}
	results, err := r.ReadEach(ctx, reads)
	return EncodeResponse(r, fitting(results), err), nil
}

func takePastRead(b []byte) (p partition.PastRead, rest []byte, err error) {
	at, b, err := takeUint(b)
	if err != nil || at == 0 {
		return p, nil, rpc.ErrBadRequest
	}
	ops, b, err := decodeReads(b)
	if err != nil || len(ops) == 0 {
		return p, nil, rpc.ErrBadRequest
	}
	return partition.PastRead{At: op.Timestamp(at), Ops: ops}, b, nil
}

// answerBytes is how much the results of several reads may take in one answer, which has to fit a frame of the network.
const answerBytes = 12 << 20

// fitting has those reads bounce whose results have no room beside those before them. They are sent again, fewer at a time.
func fitting(results []op.Result) []op.Result {
	all := 0
	for i := range results {
		bytes := op.ResultSize(&results[i])
		if all > 0 && all+bytes > answerBytes {
			results[i] = op.Result{Status: op.Again}
			continue
		}
		all += bytes
	}
	return results
}

// EncodeResponse says how a unit ended.
func EncodeResponse(r *partition.Replica, results []op.Result, err error) []byte {
	switch {
	case err == nil:
		b := []byte{endResults}
		if slices.ContainsFunc(results, func(res op.Result) bool { return res.Status == op.Moved }) {
			said := extentOf(r).append(nil)
			b = append(binary.AppendUvarint([]byte{endMoved}, uint64(len(said))), said...)
		}
		for i := range results {
			b = op.AppendResult(b, &results[i])
		}
		return b
	case errors.Is(err, partition.ErrUncertain):
		return []byte{endUncertain}
	case errors.Is(err, partition.ErrFull):
		return []byte{endFull}
	case errors.Is(err, partition.ErrStopped):
		return []byte{endStopped}
	case errors.Is(err, partition.ErrNoClock):
		return []byte{endNoClock}
	case errors.Is(err, partition.ErrWaiters):
		return []byte{endWaiters}
	case errors.Is(err, mvcc.ErrDamaged):
		return append([]byte{endDamaged}, err.Error()...)
	}
	leader, _ := r.Group().Leader()
	return append([]byte{endNotLeader}, leader...)
}

// cutMoved takes what a partition has said of its range off an answer; nil: it has said nothing. What is left is an answer of results.
func cutMoved(b []byte) (said *extent, rest []byte, err error) {
	if len(b) > 0 && b[0] == endAbsorbed {
		said, err = decodeExtent(b[1:])
		return said, []byte{endNotLeader}, err
	}
	if len(b) == 0 || b[0] != endMoved {
		return nil, b, nil
	}
	n, b, err := takeUint(b[1:])
	if err != nil || n > uint64(len(b)) {
		return nil, nil, rpc.ErrBadResponse
	}
	said, err = decodeExtent(b[:n])
	return said, append([]byte{endResults}, b[n:]...), err
}

// readEnd reads what EncodeResponse wrote, for n operations. leader is who leads, if the answer says so.
func readEnd(b []byte, n int) (results []op.Result, leader string, err error) {
	if len(b) == 0 {
		return nil, "", rpc.ErrBadResponse
	}
	code, rest := b[0], b[1:]
	switch code {
	case endResults:
		results, err = readResults(rest, n)
		return results, "", err
	case endNotLeader:
		return nil, string(rest), partition.ErrNotLeader
	case endFull:
		return nil, "", partition.ErrFull
	case endStopped:
		return nil, "", partition.ErrNotLeader // another node will lead
	case endNoClock:
		return nil, "", partition.ErrNoClock
	case endUncertain:
		return nil, "", partition.ErrUncertain
	case endDamaged:
		return nil, "", fmt.Errorf("%w: %s", mvcc.ErrDamaged, rest)
	case endWaiters:
		return nil, "", partition.ErrWaiters
	case endDiskLow:
		return nil, "", errDiskLow
	}
	return nil, "", rpc.ErrBadResponse
}

func readResults(b []byte, n int) ([]op.Result, error) {
	results := make([]op.Result, n)
	for i := range results {
		var err error
		if results[i], b, err = op.DecodeResult(b); err != nil {
			return nil, rpc.ErrBadResponse
		}
	}
	if len(b) > 0 {
		return nil, rpc.ErrBadResponse
	}
	return results, nil
}

// elsewhere is the answer of a node that has no replica of a partition: who has it, if that is known.
func (n *Router) NoReplicaResponse(id uint32) []byte {
	if r := n.mergedInto(id); r != nil {
		return extentOf(r).append([]byte{endAbsorbed})
	}
	return []byte{endNotLeader}
}
