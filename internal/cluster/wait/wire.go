package wait

import (
	"bytes"
	"slices"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var (
	// waitMethod is a direct call. Its response is in the format of router.EncodeResponse.
	// Late copy: provisional, until the log decides how a wait ends.
	waitMethod = rpc.NewMethod[waitRequest, rpc.Raw](rpc.Wait)
	// cancelMethod ends a direct call. Its request is the call's encoded condition.
	// Late copy: provisional, until the log decides how a wait ends.
	cancelMethod = rpc.NewMethod[rpc.Raw, rpc.Empty](rpc.WaitCancel)
	// Late copy: provisional, until the log decides how a wait ends.
	leaveMethod = rpc.NewMethod[leaveRequest, rpc.Empty](rpc.WaitLeave)
	// Late copy: provisional, until the log decides how a wait ends.
	updateMethod = longpoll.NewMethod[updateRequest, rpc.Empty](rpc.WaitUpdate)
	// Late copy: provisional, until the log decides how a wait ends.
	pollMethod = longpoll.NewMethod[pollRequest, pollResponse](rpc.WaitPoll)
	// keysMethod is KeyTable.answer.
	// Late copy: provisional, until the log decides how a wait ends.
	keysMethod = rpc.NewMethod[keyRequest, rpc.Raw](rpc.WaitAdmit)
)

func init() {
	codec.Register(visitCondition)
	codec.Register(visitKeyCondition)
	codec.RegisterPair((*framedCondition).encode, (*framedCondition).decode)
}

// A lockCondition is encoded as its operation, whose kind is not 0. The other conditions have a
// prefix. That of a keyCondition is followed by a type, which is neither 0 nor 255.
var (
	keyConditionPrefix   = []byte{0}
	entryConditionPrefix = []byte{0, 0}
	keptLockPrefix       = []byte{0, 255} // Needs op.V5.
)

func (c lockCondition) Append(b []byte) []byte { return op.Append(b, c.acquire) }

func (c keptLockCondition) Append(b []byte) []byte {
	return c.lockCondition.Append(append(b, keptLockPrefix...))
}

func (c *keyCondition) Append(b []byte) []byte {
	return codec.Append(append(b, keyConditionPrefix...), c)
}

func (c *entryCondition) Append(b []byte) []byte {
	return codec.Append(append(b, entryConditionPrefix...), c)
}

func visitCondition(w *codec.Wire, c *condition) {
	switch {
	case !w.Decoding:
		w.Out = (*c).Append(w.Out)
	case bytes.HasPrefix(w.In.Rest(), entryConditionPrefix):
		w.In.Take(len(entryConditionPrefix))
		*c = &entryCondition{}
		w.Value(*c)
	case bytes.HasPrefix(w.In.Rest(), keptLockPrefix):
		w.In.Take(len(keptLockPrefix))
		*c = keptLockCondition{decodeLockCondition(w)}
	case bytes.HasPrefix(w.In.Rest(), keyConditionPrefix):
		w.In.Take(len(keyConditionPrefix))
		*c = &keyCondition{}
		w.Value(*c)
	default:
		*c = decodeLockCondition(w)
	}
}

func decodeLockCondition(w *codec.Wire) lockCondition {
	var o op.Op
	w.Value(&o)
	acquire, ok := o.(*op.LockAcquire)
	w.Require(ok)
	return lockCondition{acquire}
}

func visitKeyCondition(w *codec.Wire, c *keyCondition) {
	w.Byte((*byte)(&c.id.typ))
	w.Text(&c.id.key)
	w.Text(&c.node)
	codec.Uint(w, &c.ticket)
	if c.id.typ == op.TypeStream {
		w.Text(&c.id.group)
	}
}

// keyRequest asks which keys have waiters below a ticket.
type keyRequest struct {
	typ       op.Type
	keys      []string
	ticket    op.Timestamp
	group     string
	onlyKey   bool // Whether the command has no other key.
	confirmer partition.Confirmer
	terms     []partition.KnownTerm // Those of the caller that the node should confirm.
	at        op.Timestamp          // If it is not 0, the request asks which keys held elements at that time.
}

// waitRequest waits for a condition for at most timeout. The leader then keeps the queue position
// for a short time.
type waitRequest struct {
	partition uint32
	timeout   time.Duration `codec:"ms"`
	condition condition
}

func (m *waitRequest) Valid() bool { return m.timeout <= time.Minute }

// leaveRequest gives up the queue position that a call has left.
type leaveRequest struct {
	partition uint32
	condition condition
}

// updateRequest adds waiters to a session and cancels others. It opens the session if first is set.
type updateRequest struct {
	session   longpoll.ID
	first     bool
	waiters   []newWaiter
	cancelled []uint64
	left      []keyCondition `codec:"rest"` // Woken waiters that give up their positions.
}

type newWaiter struct {
	number    uint64 // Increases within a session.
	partition uint32
	timeout   time.Duration `codec:"ms"`
	waited    time.Duration `codec:"uint"` // The time spent waiting so far, which determines the queue position.
	framedCondition
}

func (m *updateRequest) Valid() bool {
	return !slices.ContainsFunc(m.waiters, func(w newWaiter) bool { return w.timeout == 0 || w.waited < 0 })
}

// framedCondition is a condition with a length prefix.
type framedCondition struct{ condition condition }

func (f *framedCondition) encode(b []byte) []byte {
	return codec.AppendBytes(b, f.condition.Append(nil))
}

// decode copies the encoding, which an operation aliases. A waiter would otherwise pin the whole request.
func (f *framedCondition) decode(d *codec.Decoder) {
	var err error
	f.condition, err = codec.Decode[condition](bytes.Clone(d.Bytes()))
	if err != nil {
		d.Fail()
	}
}

// pollRequest waits for the results of a session's waiters.
type pollRequest struct {
	session longpoll.ID
	poll    uint64
	timeout time.Duration `codec:"ms"`
}

func (m *pollRequest) Valid() bool { return m.timeout <= waitSlice }

type pollResponse []waitResult

type waitResult struct {
	number  uint64
	encoded []byte // In the format of router.EncodeResponse.
}
