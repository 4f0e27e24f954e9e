package op

const (
	KindEffects       Kind = 140
	KindReject        Kind = 141
	KindKeyLatch      Kind = 142
	KindCancelRequest Kind = 144
	KindBufferedWrite Kind = 146
)

func init() {
	register[Effects](Info{})
	register[BufferedWrite](Info{MinVersion: V11})
	register[CancelRequest](Info{Flags: Urgent | Unsampled})
	register[Reject](Info{Flags: WhenDiskFull | Unsampled})
	register[KeyLatch](Info{Flags: Unsampled})
}

// RequestID identifies a command that a node has sent to a partition's leader, in that partition's
// deduplication table. The zero value means that the command came from the leader's own client.
type RequestID struct {
	Incarnation Timestamp
	Slot        byte
	Seq         uint64
}

// ReadDigest identifies what a transaction has read by its content. A write that is still in flight
// has no timestamp yet, so a ReadVersion cannot name it.
type ReadDigest struct {
	Name   Name
	Digest []byte // mvcc.Digest
}

// Effects commits a transaction that the leader has run: it applies Writes if every name is still
// as the transaction read it. The key of each written name is in Versions or Digests. A write with
// KeepRev has no value.
//
// Result: Done if the writes were applied. With a Request, that outcome and Reply are recorded. If
// the request already has a record, nothing is applied and the result is as for CancelRequest.
type Effects struct {
	write
	Versions []ReadVersion
	Digests  []ReadDigest
	Writes   []Write
	Request  RequestID
	Reply    []byte
	// Steps, if set, divides Writes among separate commands of a pipeline, by their number of writes. Each
	// gets its own timestamp and versions. Nothing is applied unless all timestamps are below Before, if
	// that is not 0.
	Steps  []uint32  `codec:"-" since:"3"`
	Before Timestamp `codec:"-" since:"3"`
}

func (*Effects) Kind() Kind { return KindEffects }
func (o *Effects) Target() Name {
	if len(o.Versions) == 0 && len(o.Digests) > 0 {
		return o.Digests[0].Name
	}
	return firstSeen(o.Versions)
}
func (o *Effects) size() int {
	n := headBytes + seenSize(o.Versions) + len(o.Reply) + 5*len(o.Steps)
	for i := range o.Digests {
		n += nameSize(o.Digests[i].Name) + len(o.Digests[i].Digest)
	}
	for i := range o.Writes {
		n += o.Writes[i].size()
	}
	return n
}

// BufferedWrite applies a write that an interactive transaction has computed on its snapshot. It runs only in a
// CommitMulti, whose watches must include its key. With KeepRev, it has no value. Its result is empty.
type BufferedWrite struct {
	write
	Write Write
}

func (*BufferedWrite) Kind() Kind     { return KindBufferedWrite }
func (o *BufferedWrite) Target() Name { return o.Write.Name }
func (o *BufferedWrite) size() int    { return headBytes + o.Write.size() }

// CancelRequest makes sure that the operation of a request is not applied from now on. It is sent to
// the partition that received the request, whatever its range is now.
//
// Result: that of the operation if it was Done earlier, and otherwise only Found. For Effects, Value is
// their Reply. The status is Unknown if the partition no longer knows.
type CancelRequest struct {
	write
	Request RequestID
}

func (*CancelRequest) Kind() Kind   { return KindCancelRequest }
func (*CancelRequest) Target() Name { return Name{} }
func (*CancelRequest) size() int    { return headBytes }

// Reject changes nothing and ends with Status. The leader puts it in the place of an operation that
// it refuses, so that the other operations of a forwarded message can go on.
type Reject struct {
	write
	Status Status
}

func (*Reject) Kind() Kind   { return KindReject }
func (*Reject) Target() Name { return Name{} }
func (*Reject) size() int    { return headBytes }

// LatchAction selects what a KeyLatch does.
type LatchAction byte

const (
	// LatchAcquire joins the queues of the keys, or keeps the position in them, and waits briefly.
	LatchAcquire LatchAction = 0
	// LatchRenew keeps a latch from expiring.
	LatchRenew LatchAction = 1
	// LatchRelease leaves the queues.
	LatchRelease LatchAction = 2
	// LatchIdle renews a latch and lets plain writes pass it until the next other action.
	LatchIdle LatchAction = 3
)

// KeyLatch acts on the latch of a two-phase transaction in the key queues of one partition. The
// queues exist only in the leader's memory, and safety does not depend on them. Only Name.Key
// matters in Names. Result of LatchAcquire: Done once the transaction holds the latch.
type KeyLatch struct {
	read
	Act   LatchAction
	Txn   TxnID
	Names []Name
}

func (*KeyLatch) Kind() Kind     { return KindKeyLatch }
func (o *KeyLatch) Target() Name { return first(o.Names) }
func (o *KeyLatch) size() int    { return headBytes + namesSize(o.Names) }
