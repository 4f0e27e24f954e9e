package wait

import (
	"bytes"
	"math"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var (
	// waitMethod is a direct call. Its response is in the format of router.EncodeResponse.
	waitMethod = rpc.NewMethod[waitRequest, rpc.Raw](rpc.LockWait)
	// cancelMethod ends a direct call. Its request is the call's encoded operation.
	cancelMethod = rpc.NewMethod[rpc.Raw, rpc.Empty](rpc.LockWaitCancel)
	leaveMethod  = rpc.NewMethod[leaveRequest, rpc.Empty](rpc.LockLeave)
	updateMethod = longpoll.NewMethod[updateRequest, rpc.Empty](rpc.LockWaitUpdate)
	pollMethod   = longpoll.NewMethod[pollRequest, pollResponse](rpc.LockWaitPoll)
)

// decodeAcquire decodes b, which must be exactly one LockAcquire, or else fails d.
func decodeAcquire(d *codec.Decoder, b []byte) *op.LockAcquire {
	o, rest, err := op.Decode(b)
	acquire, ok := o.(*op.LockAcquire)
	if !ok || err != nil || len(rest) > 0 {
		d.Fail()
	}
	return acquire
}

// waitRequest waits for a lock for at most timeout. The leader then keeps the queue position for a
// short time.
type waitRequest struct {
	partition uint32
	timeout   time.Duration
	acquire   *op.LockAcquire
}

func (m *waitRequest) Append(b []byte) []byte {
	return op.Append(longpoll.AppendTimeout(codec.AppendUint(b, uint64(m.partition)), m.timeout), m.acquire)
}

func (m *waitRequest) Decode(d *codec.Decoder) {
	m.partition, m.timeout = d.Uint32(), longpoll.DecodeTimeout(d, time.Minute)
	m.acquire = decodeAcquire(d, d.Take(len(d.Rest())))
}

// leaveRequest gives up the queue position that a direct call has left.
type leaveRequest struct {
	partition uint32
	acquire   *op.LockAcquire
}

func (m *leaveRequest) Append(b []byte) []byte {
	return op.Append(codec.AppendUint(b, uint64(m.partition)), m.acquire)
}

func (m *leaveRequest) Decode(d *codec.Decoder) {
	m.partition = d.Uint32()
	m.acquire = decodeAcquire(d, d.Take(len(d.Rest())))
}

// updateRequest adds waiters to a session and cancels others. It opens the session if first is set.
type updateRequest struct {
	session   longpoll.ID
	first     bool
	waiters   []newWaiter
	cancelled longpoll.Numbers
}

type newWaiter struct {
	number    uint64 // Increases within a session.
	partition uint32
	timeout   time.Duration
	waited    time.Duration // The time spent waiting so far, which determines the queue position.
	acquire   *op.LockAcquire
}

func (m *updateRequest) Append(b []byte) []byte {
	b = codec.AppendUint(codec.AppendBool(m.session.Append(b), m.first), uint64(len(m.waiters)))
	for _, w := range m.waiters {
		b = longpoll.AppendTimeout(codec.AppendUint(b, w.number, uint64(w.partition)), w.timeout)
		b = codec.AppendBytes(codec.AppendUint(b, uint64(w.waited)), op.Append(nil, w.acquire))
	}
	return m.cancelled.Append(b)
}

func (m *updateRequest) Decode(d *codec.Decoder) {
	m.session, m.first = longpoll.DecodeID(d), d.Bool()
	for range d.List() {
		w := newWaiter{d.Uint(), d.Uint32(), longpoll.DecodeTimeout(d, math.MaxInt64), time.Duration(d.Uint()), nil}
		// The operation aliases its encoding. The copy keeps a waiter from pinning the whole
		// request.
		if w.acquire = decodeAcquire(d, bytes.Clone(d.Bytes())); w.timeout == 0 || w.waited < 0 {
			d.Fail()
		}
		m.waiters = append(m.waiters, w)
	}
	m.cancelled.Decode(d)
}

// pollRequest waits for the results of a session's waiters.
type pollRequest struct {
	session longpoll.ID
	poll    uint64
	timeout time.Duration
}

func (m *pollRequest) Append(b []byte) []byte {
	return longpoll.AppendTimeout(codec.AppendUint(m.session.Append(b), m.poll), m.timeout)
}

func (m *pollRequest) Decode(d *codec.Decoder) {
	*m = pollRequest{longpoll.DecodeID(d), d.Uint(), longpoll.DecodeTimeout(d, waitSlice)}
}

type pollResponse []waitResult

type waitResult struct {
	number  uint64
	encoded []byte // In the format of router.EncodeResponse.
}

func (m *pollResponse) Append(b []byte) []byte {
	b = codec.AppendUint(b, uint64(len(*m)))
	for _, r := range *m {
		b = codec.AppendBytes(codec.AppendUint(b, r.number), r.encoded)
	}
	return b
}

func (m *pollResponse) Decode(d *codec.Decoder) {
	for range d.List() {
		*m = append(*m, waitResult{d.Uint(), d.Bytes()})
	}
}
