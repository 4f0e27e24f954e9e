package router

import (
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The first byte of the response to a forwarded batch. 6 is not used.
const (
	codeResults      byte = 0 // The results follow.
	codeNotLeader    byte = 1 // The leader's node ID follows, if it is known.
	codeQueueFull    byte = 2
	codeStopped      byte = 3
	codeNoTimestamp  byte = 4
	codeUncertain    byte = 5
	codeDamaged      byte = 7 // The text of the error follows.
	codeDiskLow      byte = 8
	codeWaiters      byte = 9
	codeMoved        byte = 10 // A length-prefixed extent follows, then results that include op.Moved.
	codeSubsumed     byte = 11 // Nothing was done. The extent of the subsuming partition follows.
	codeLatchTimeout byte = 20
)

// ErrDiskLow reports that the leader's disk is nearly full. Nothing was changed.
var ErrDiskLow = errors.New("the leader's disk is nearly full")

// EncodeResponse encodes the results or the error of a batch that a local replica has run.
func EncodeResponse(r *partition.Replica, results []op.Result, err error) []byte {
	switch {
	case err == nil:
		b := []byte{codeResults}
		if r != nil && slices.ContainsFunc(results, func(res op.Result) bool { return res.Status == op.Moved }) {
			b = codec.AppendBytes([]byte{codeMoved}, extentOf(r).append(nil))
		}
		for i := range results {
			b = op.AppendResult(b, &results[i])
		}
		return b
	case errors.Is(err, ErrDiskLow):
		return []byte{codeDiskLow}
	case errors.Is(err, keyqueue.ErrTimeout):
		return []byte{codeLatchTimeout}
	case errors.Is(err, partition.ErrUncertain):
		return []byte{codeUncertain}
	case errors.Is(err, partition.ErrQueueFull):
		return []byte{codeQueueFull}
	case errors.Is(err, partition.ErrStopped):
		return []byte{codeStopped}
	case errors.Is(err, partition.ErrNoTimestamp):
		return []byte{codeNoTimestamp}
	case errors.Is(err, locktable.ErrTooManyWaiters):
		return []byte{codeWaiters}
	case errors.Is(err, mvcc.ErrDamaged):
		return append([]byte{codeDamaged}, err.Error()...)
	}
	leader, _ := r.Group().Leader()
	return append([]byte{codeNotLeader}, leader...)
}

// NoReplicaResponse returns the response for a partition of which this node has no replica.
func (r *Router) NoReplicaResponse(id uint32) []byte {
	if into := r.mergedInto(id); into != nil {
		return extentOf(into).append([]byte{codeSubsumed})
	}
	return []byte{codeNotLeader}
}

// DecodeResponse decodes a node's response to a batch of ops operations for a partition. It updates
// the leader cache and the range map from the response.
func (r *Router) DecodeResponse(id uint32, node string, response []byte, ops int) ([]op.Result, error) {
	if len(response) == 0 {
		return nil, rpc.ErrBadResponse
	}
	switch code, rest := response[0], response[1:]; code {
	case codeResults, codeMoved:
		results, err := r.decodeResults(rest, ops, code == codeMoved)
		if err == nil {
			r.hints.set(id, node)
		}
		return results, err
	case codeSubsumed:
		e, err := decodeExtent(rest)
		if err != nil {
			return nil, err
		}
		r.learn(e)
		r.hints.set(id, "")
		return nil, partition.ErrNotLeader
	case codeNotLeader, codeStopped: // Another node will succeed a stopped leader.
		r.hints.set(id, string(rest))
		return nil, partition.ErrNotLeader
	case codeQueueFull:
		return nil, partition.ErrQueueFull
	case codeNoTimestamp:
		return nil, partition.ErrNoTimestamp
	case codeUncertain:
		return nil, partition.ErrUncertain
	case codeDamaged:
		return nil, fmt.Errorf("%w: %s", mvcc.ErrDamaged, rest)
	case codeWaiters:
		return nil, locktable.ErrTooManyWaiters
	case codeLatchTimeout:
		return nil, keyqueue.ErrTimeout
	case codeDiskLow:
		return nil, ErrDiskLow
	}
	return nil, rpc.ErrBadResponse
}

// decodeResults decodes n results. If moved is true, it also learns the extent that precedes them.
func (r *Router) decodeResults(b []byte, n int, moved bool) (results []op.Result, err error) {
	if moved {
		d := codec.NewDecoder(b)
		e, err := decodeExtent(d.Bytes())
		if err != nil {
			return nil, err
		}
		r.learn(e)
		b = d.Rest()
	}
	results = make([]op.Result, n)
	for i := 0; i < n && err == nil; i++ {
		results[i], b, err = op.DecodeResult(b)
	}
	if err != nil || len(b) > 0 {
		return nil, rpc.ErrBadResponse
	}
	return results, nil
}
