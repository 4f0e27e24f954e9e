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
	waitMethod = rpc.NewMethod[waitRequest, rpc.Raw](rpc.Wait)
	// cancelMethod ends a direct call. Its request is the call's encoded condition.
	cancelMethod = rpc.NewMethod[rpc.Raw, rpc.Empty](rpc.WaitCancel)
	leaveMethod  = rpc.NewMethod[leaveRequest, rpc.Empty](rpc.WaitLeave)
	updateMethod = longpoll.NewMethod[updateRequest, rpc.Empty](rpc.WaitUpdate)
	pollMethod   = longpoll.NewMethod[pollRequest, pollResponse](rpc.WaitPoll)
	// admitMethod is KeyTable.admit.
	admitMethod = rpc.NewMethod[admitRequest, rpc.Raw](rpc.WaitAdmit)
)

// keyConditionTag starts the encoding of a keyCondition. That of a lockCondition is its operation,
// which starts with a kind other than 0.
const keyConditionTag = 0

func (c lockCondition) Append(b []byte) []byte { return op.Append(b, c.acquire) }
func (c *keyCondition) Append(b []byte) []byte { return c.appendFields(append(b, keyConditionTag)) }

func (c *keyCondition) appendFields(b []byte) []byte {
	b = codec.AppendBytes(append(b, byte(c.id.typ)), c.id.key)
	return appendGroup(codec.AppendUint(codec.AppendBytes(b, c.node), uint64(c.ticket)), c.id.typ, c.id.group)
}

// appendGroup appends the consumer group, which only a wait for streams has.
func appendGroup(b []byte, typ op.Type, group string) []byte {
	if typ != op.TypeStream {
		return b
	}
	return codec.AppendBytes(b, group)
}

func decodeGroup(d *codec.Decoder, typ op.Type) string {
	if typ != op.TypeStream {
		return ""
	}
	return d.Text()
}

func (c *keyCondition) decodeFields(d *codec.Decoder) {
	*c = keyCondition{id: queueID{typ: op.Type(d.Byte()), key: d.Text()}, node: d.Text(), ticket: op.Timestamp(d.Uint())}
	c.id.group = decodeGroup(d, c.id.typ)
}

// decodeCondition decodes b, which must be exactly one condition, or else fails d.
func decodeCondition(d *codec.Decoder, b []byte) condition {
	if len(b) > 0 && b[0] == keyConditionTag {
		fields := codec.NewDecoder(b[1:])
		c := decodeOnKey(fields)
		if fields.End() != nil {
			d.Fail()
		}
		return c
	}
	o, rest, err := op.Decode(b)
	acquire, ok := o.(*op.LockAcquire)
	if !ok || err != nil || len(rest) > 0 {
		d.Fail()
	}
	return lockCondition{acquire}
}

// decodeOnKey decodes what follows keyConditionTag.
func decodeOnKey(d *codec.Decoder) condition {
	if bytes.HasPrefix(d.Rest(), []byte{entryConditionTag}) {
		d.Byte()
		return decodeEntryCondition(d)
	}
	c := &keyCondition{}
	c.decodeFields(d)
	return c
}

// admitRequest asks which keys have waiters below a ticket. Release 1.1.0 sends no ticket.
type admitRequest struct {
	typ    op.Type
	keys   []string
	ticket op.Timestamp
	group  string
}

func (m *admitRequest) Append(b []byte) []byte {
	b = codec.AppendUint(append(b, byte(m.typ)), uint64(len(m.keys)))
	for _, key := range m.keys {
		b = codec.AppendBytes(b, key)
	}
	return appendGroup(codec.AppendUint(b, uint64(m.ticket)), m.typ, m.group)
}

func (m *admitRequest) Decode(d *codec.Decoder) {
	m.typ, m.ticket = op.Type(d.Byte()), noTicket
	for range d.List() {
		m.keys = append(m.keys, d.Text())
	}
	if d.More() {
		m.ticket = op.Timestamp(d.Uint())
	}
	m.group = decodeGroup(d, m.typ)
}

// waitRequest waits for a condition for at most timeout. The leader then keeps the queue position
// for a short time.
type waitRequest struct {
	partition uint32
	timeout   time.Duration
	condition condition
}

func (m *waitRequest) Append(b []byte) []byte {
	return m.condition.Append(longpoll.AppendTimeout(codec.AppendUint(b, uint64(m.partition)), m.timeout))
}

func (m *waitRequest) Decode(d *codec.Decoder) {
	m.partition, m.timeout = d.Uint32(), longpoll.DecodeTimeout(d, time.Minute)
	m.condition = decodeCondition(d, d.Take(len(d.Rest())))
}

// leaveRequest gives up the queue position that a call has left.
type leaveRequest struct {
	partition uint32
	condition condition
}

func (m *leaveRequest) Append(b []byte) []byte {
	return m.condition.Append(codec.AppendUint(b, uint64(m.partition)))
}

func (m *leaveRequest) Decode(d *codec.Decoder) {
	m.partition = d.Uint32()
	m.condition = decodeCondition(d, d.Take(len(d.Rest())))
}

// updateRequest adds waiters to a session and cancels others. It opens the session if first is set.
type updateRequest struct {
	session   longpoll.ID
	first     bool
	waiters   []newWaiter
	cancelled longpoll.Numbers
	left      []*keyCondition // Woken waiters that give up their positions. Nothing is encoded if it is empty.
}

type newWaiter struct {
	number    uint64 // Increases within a session.
	partition uint32
	timeout   time.Duration
	waited    time.Duration // The time spent waiting so far, which determines the queue position.
	condition condition
}

func (m *updateRequest) Append(b []byte) []byte {
	b = codec.AppendUint(codec.AppendBool(m.session.Append(b), m.first), uint64(len(m.waiters)))
	for _, w := range m.waiters {
		b = longpoll.AppendTimeout(codec.AppendUint(b, w.number, uint64(w.partition)), w.timeout)
		b = codec.AppendBytes(codec.AppendUint(b, uint64(w.waited)), w.condition.Append(nil))
	}
	b = m.cancelled.Append(b)
	for _, c := range m.left {
		b = c.appendFields(b)
	}
	return b
}

func (m *updateRequest) Decode(d *codec.Decoder) {
	m.session, m.first = longpoll.DecodeID(d), d.Bool()
	for range d.List() {
		w := newWaiter{d.Uint(), d.Uint32(), longpoll.DecodeTimeout(d, math.MaxInt64), time.Duration(d.Uint()), nil}
		// The operation aliases its encoding. The copy keeps a waiter from pinning the whole
		// request.
		w.condition = decodeCondition(d, bytes.Clone(d.Bytes()))
		if w.timeout == 0 || w.waited < 0 {
			d.Fail()
		}
		m.waiters = append(m.waiters, w)
	}
	m.cancelled.Decode(d)
	for d.More() {
		c := &keyCondition{}
		c.decodeFields(d)
		m.left = append(m.left, c)
	}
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
