package op

import (
	"math"
	"slices"
)

// wire lists the fields of a result in the order of their encoding.
func (r *Result) wire(w *wire) {
	w.byte((*byte)(&r.Status))
	w.bool(&r.Done)
	if w.markedBool(&r.Found, r.ReadAt != 0) {
		w.time(&r.ReadAt)
	}
	w.int(&r.Int)
	w.int(&r.second)
	w.int(&r.third)
	w.uint(&r.Rev)
	w.time(&r.TS)
	w.time(&r.ExpireAt)
	w.bytes(&r.Value)
	list(w, &r.Items, w.item)
	optional(w, &r.Next, w.position)
	if !w.enter() {
		return
	}
	list(w, &r.Sub, func(s *Result) { s.wire(w) })
	w.nested--
	optional(w, &r.Lock, w.lockState)
	optional(w, &r.Seq, w.seqState)
	optional(w, &r.Intent, w.intent)
	optional(w, &r.Txn, w.txnState)
}

func (w *wire) item(i *Item) {
	w.bytes(&i.Key)
	w.bytes(&i.Value)
	w.uint(&i.Rev)
	w.time(&i.TS)
	w.time(&i.ExpireAt)
	w.bool(&i.Deleted)
	w.lostAndType(i)
}

// lostAndType packs Lost (bit 0) and Type into one varint, so that the encoding of a string item is
// that of a bool.
func (w *wire) lostAndType(i *Item) {
	v := uint64(i.Type) << 1
	if i.Lost {
		v |= 1
	}
	w.uint(&v)
	if !w.dec {
		return
	}
	if v > 2*math.MaxUint8+1 {
		w.d.Fail()
	}
	i.Lost, i.Type = v&1 != 0, Type(v>>1)
}

func (w *wire) lockState(l *LockState) {
	leased := w.markedBool(&l.Shared, slices.ContainsFunc(l.Holds, func(h Hold) bool { return h.Lease != 0 }))
	w.uint32(&l.Permits)
	list(w, &l.Holds, func(h *Hold) {
		w.bytes(&h.Owner)
		w.time(&h.Token)
		w.time(&h.Granted)
		w.int(&h.TTLMilli)
		if leased {
			w.lease(&h.Lease)
		}
	})
}

func (w *wire) seqState(s *SeqState) {
	w.seqSettings(&s.SeqSettings)
	w.int(&s.Last)
	w.bool(&s.Started)
	w.time(&s.Created)
}

func (w *wire) intent(i *Intent) {
	w.time(&i.Txn)
	w.name(&i.Primary)
	w.name(&i.Name)
	w.time(&i.Prewritten)
}

// txnExtended takes the place of the status in a record with optional fields. They follow it, and
// then the status.
const txnExtended = 255

func (w *wire) txnState(t *TxnState) {
	first := byte(t.Status)
	if len(t.Anchors) > 0 || t.Expiry != 0 {
		first = txnExtended
	}
	w.byte(&first)
	if first == txnExtended {
		list(w, &t.Anchors, w.name)
		w.time(&t.Expiry)
		w.byte((*byte)(&t.Status))
	} else if w.dec {
		t.Status = TxnStatus(first)
	}
	w.time(&t.At)
	w.time(&t.Deadline)
	list(w, &t.Names, w.name)
}

// Locks, sequences and transaction records are stored in the encoding that results use for them.

// AppendLock appends the encoding of a lock's state.
func AppendLock(dst []byte, l *LockState) []byte { return appendOne(dst, l, (*wire).lockState) }

// DecodeLock decodes what AppendLock appended.
func DecodeLock(b []byte) (LockState, error) { return decodeOne(b, (*wire).lockState) }

// AppendSeq appends the encoding of a sequence's state.
func AppendSeq(dst []byte, s *SeqState) []byte { return appendOne(dst, s, (*wire).seqState) }

// DecodeSeq decodes what AppendSeq appended.
func DecodeSeq(b []byte) (SeqState, error) { return decodeOne(b, (*wire).seqState) }

// AppendTxn appends the encoding of a transaction record.
func AppendTxn(dst []byte, t *TxnState) []byte { return appendOne(dst, t, (*wire).txnState) }

// DecodeTxn decodes what AppendTxn appended.
func DecodeTxn(b []byte) (TxnState, error) { return decodeOne(b, (*wire).txnState) }

func appendOne[T any](dst []byte, v *T, fields func(*wire, *T)) []byte {
	w := encoding(dst)
	fields(&w, v)
	return w.b
}

func decodeOne[T any](b []byte, fields func(*wire, *T)) (v T, err error) {
	w := decoding(b)
	fields(&w, &v)
	if w.d.End() != nil {
		return v, ErrMalformed
	}
	return v, nil
}

// AppendWrite appends the encoding of an intent's primary key and write.
func AppendWrite(dst []byte, home Name, v *Write) []byte {
	w := encoding(dst)
	w.name(&home)
	w.write(v)
	return w.b
}

// DecodeWrite decodes what AppendWrite appended.
func DecodeWrite(b []byte) (home Name, v Write, err error) {
	w := decoding(b)
	w.name(&home)
	w.write(&v)
	if w.d.End() != nil {
		return home, v, ErrMalformed
	}
	return home, v, nil
}
