package op

import (
	"math"
	"slices"

	"kahuna/internal/base/codec"
)

// AppendResult appends the encoding of r.
func AppendResult(dst []byte, r *Result) []byte {
	dst = slices.Grow(dst, itemsBytes(r.Items)) // avoids copying a scan page several times
	return codec.Encode(dst, func(w *codec.Wire) { visitResult(w, r) })
}

// itemsBytes estimates the encoded size of items, usually from above.
func itemsBytes(items []Item) (n int) {
	for i := range items {
		n += items[i].DataBytes() + itemHeadBytes
	}
	return n
}

// itemHeadBytes is the typical size of an item's lengths, revision, timestamps and flags.
const itemHeadBytes = 20

// DecodeResult decodes one result from the front of b and returns the remaining bytes.
func DecodeResult(b []byte) (r Result, rest []byte, err error) {
	rest, err = codec.DecodeFront(b, func(w *codec.Wire) { visitResult(w, &r) })
	return r, rest, err
}

func visitResult(w *codec.Wire, r *Result) {
	w.Byte((*byte)(&r.Status))
	w.Bool(&r.Done)
	if visitMarkedBool(w, &r.Found, r.ReadAt != 0) {
		codec.Uint(w, &r.ReadAt)
	}
	w.Int(&r.Int)
	w.Int(&r.second)
	w.Int(&r.third)
	codec.Uint(w, &r.Rev)
	codec.Uint(w, &r.TS)
	codec.Uint(w, &r.ExpireAt)
	w.Bytes(&r.Value)
	codec.List(w, &r.Items, func(i *Item) { visitItem(w, i) })
	codec.Optional(w, &r.Next)
	visitNested(w, &r.Sub, visitResult)
	codec.Optional(w, &r.Lock)
	codec.Optional(w, &r.Seq)
	codec.Optional(w, &r.Intent)
	codec.Optional(w, &r.Txn)
}

func visitItem(w *codec.Wire, i *Item) {
	w.Bytes(&i.Key)
	w.Bytes(&i.Value)
	codec.Uint(w, &i.Rev)
	codec.Uint(w, &i.TS)
	codec.Uint(w, &i.ExpireAt)
	hasMeta := visitMarkedBool(w, &i.Deleted, i.Meta != nil)
	visitLostTypeAndLease(w, i)
	if !hasMeta {
		return
	}
	if w.Decoding {
		i.Meta = new(ChangeMeta)
	}
	w.Value(i.Meta)
}

// leaseFollows is the bit above the Type in the flags of an item.
const leaseFollows = 2 * (math.MaxUint8 + 1)

// visitLostTypeAndLease packs Lost (bit 0), Type and leaseFollows into one varint, so that the encoding of a
// string item without a lease is that of a bool.
func visitLostTypeAndLease(w *codec.Wire, i *Item) {
	v := uint64(i.Type) << 1
	if i.Lost {
		v |= 1
	}
	if i.Lease != 0 {
		v |= leaseFollows
	}
	codec.UintMax(w, &v, 2*leaseFollows-1)
	if w.Decoding {
		i.Lost, i.Type = v&1 != 0, Type(v>>1)
	}
	if v&leaseFollows != 0 {
		codec.Uint(w, &i.Lease)
		w.Require(i.Lease != 0)
	}
}

func visitLockState(w *codec.Wire, l *LockState) {
	leased := visitMarkedBool(w, &l.Shared, slices.ContainsFunc(l.Holds, func(h Hold) bool { return h.Lease != 0 }))
	codec.Uint(w, &l.Permits)
	codec.List(w, &l.Holds, func(h *Hold) {
		w.Bytes(&h.Owner)
		codec.Uint(w, &h.Token)
		codec.Uint(w, &h.Granted)
		w.Int(&h.TTLMilli)
		if leased {
			codec.Uint(w, &h.Lease)
		}
	})
}

// txnExtended takes the place of the status in a record with optional fields. They follow it, and
// then the status.
const txnExtended = 255

func visitTxnState(w *codec.Wire, t *TxnState) {
	first := byte(t.Status)
	if len(t.Anchors) > 0 || t.Expiry != 0 {
		first = txnExtended
	}
	w.Byte(&first)
	if first == txnExtended {
		w.Value(&t.Anchors)
		codec.Uint(w, &t.Expiry)
		w.Byte((*byte)(&t.Status))
	} else if w.Decoding {
		t.Status = TxnStatus(first)
	}
	codec.Uint(w, &t.At)
	codec.Uint(w, &t.Deadline)
	w.Value(&t.Names)
}

// Locks, sequences and transaction records are stored in the encoding that results use for them.

// AppendLock appends the encoding of a lock's state.
func AppendLock(dst []byte, l *LockState) []byte { return codec.Append(dst, l) }

// DecodeLock decodes what AppendLock appended.
func DecodeLock(b []byte) (LockState, error) { return codec.Decode[LockState](b) }

// AppendSeq appends the encoding of a sequence's state.
func AppendSeq(dst []byte, s *SeqState) []byte { return codec.Append(dst, s) }

// DecodeSeq decodes what AppendSeq appended.
func DecodeSeq(b []byte) (SeqState, error) { return codec.Decode[SeqState](b) }

// AppendTxn appends the encoding of a transaction record.
func AppendTxn(dst []byte, t *TxnState) []byte { return codec.Append(dst, t) }

// DecodeTxn decodes what AppendTxn appended.
func DecodeTxn(b []byte) (TxnState, error) { return codec.Decode[TxnState](b) }

// AppendWrite appends the encoding of an intent's primary key and write.
func AppendWrite(dst []byte, primary Name, v *Write) []byte {
	w := codec.Wire{Out: dst}
	visitName(&w, &primary)
	visitWrite(&w, v)
	return w.Out
}

// DecodeWrite decodes what AppendWrite appended.
func DecodeWrite(b []byte) (primary Name, v Write, err error) {
	w := codec.Decoding(b)
	visitName(&w, &primary)
	visitWrite(&w, &v)
	return primary, v, w.In.End()
}
