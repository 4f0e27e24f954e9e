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

// Except for lockMethod, these methods only maintain the queues, and a waiter that is woken checks its condition
// with a read or a write of its own. A late copy can therefore only delay or reorder waiters, or make them enter
// again.
var (
	// lockMethod is a call for a lock. Its response is in the format of router.EncodeResponse.
	// Late copy: it has a request ID, which the sender cancels in the log if it gets no response. A call that the
	// leader answers without proposing it leaves no record there, so it also runs once.
	lockMethod = rpc.NewMethod[lockRequest, rpc.Raw](rpc.WaitLock).Once()
	// Late copy: it can take the position from a waiter between two calls, which then enters again.
	leaveMethod = rpc.NewMethod[leaveRequest, rpc.Empty](rpc.WaitLeave)
	// Late copy: it names a session, which ignores the waiters that it has seen. A first update opens a session
	// that nobody polls, whose waiters are skipped.
	updateMethod = longpoll.NewMethod[updateRequest, rpc.Empty](rpc.WaitUpdate)
	// Late copy: it names a session and has a number, so a copy takes no results.
	pollMethod = longpoll.NewMethod[pollRequest, pollResponse](rpc.WaitPoll)
	// keysMethod is KeyTable.answer.
	// Late copy: it only reads.
	keysMethod = rpc.NewMethod[keyRequest, rpc.Raw](rpc.WaitAdmit)
)

func init() {
	codec.Register(visitCondition)
	codec.Register(visitKeyCondition)
	codec.RegisterPair((*framedCondition).encode, (*framedCondition).decode)
}

// Each condition has a prefix. That of a keyCondition is followed by a type, which is neither 0 nor above 253.
var (
	keyConditionPrefix   = []byte{0}
	entryConditionPrefix = []byte{0, 0}
	turnConditionPrefix  = []byte{0, 254}
)

func (c turnCondition) Append(b []byte) []byte {
	b = append(b, turnConditionPrefix...)
	return op.Append(codec.AppendBool(codec.AppendBool(b, c.keep), c.oneEntry), c.acquire)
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
	case bytes.HasPrefix(w.In.Rest(), turnConditionPrefix):
		w.In.Take(len(turnConditionPrefix))
		*c = turnCondition{keep: w.In.Bool(), oneEntry: w.In.Bool(), acquire: decodeAcquire(w)}
	case bytes.HasPrefix(w.In.Rest(), keyConditionPrefix):
		w.In.Take(len(keyConditionPrefix))
		*c = &keyCondition{}
		w.Value(*c)
	default:
		w.Require(false)
	}
}

func decodeAcquire(w *codec.Wire) *op.LockAcquire {
	var o op.Op
	w.Value(&o)
	acquire, ok := o.(*op.LockAcquire)
	w.Require(ok)
	return acquire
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

// lockRequest is the write of a locktable.Call, which waits for at most timeout.
type lockRequest struct {
	partition     uint32
	id            op.RequestID
	timeout       time.Duration `codec:"ms"`
	waited        time.Duration `codec:"uint"`
	keep          bool          // Whether the waiter keeps its position after the timeout.
	preconditions []op.Op
	acquire       op.Op
}

func (m *lockRequest) Valid() bool {
	return m.id.Incarnation != 0 && m.id.Seq != 0 && m.timeout <= time.Minute && m.waited >= 0 && m.acquire.Kind() == op.KindLock
}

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
