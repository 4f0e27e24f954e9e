package streams

import (
	"encoding/binary"
	"math/bits"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/internal/storage"
)

// A row of the entry table has the ID as its key, the number of its block, and the flat encoding of
// the fields and values. The group table has these rows, where G and C are the numbers of a group and
// a consumer:
//
//	key                       number  value
//	0, name                   G       last delivered ID, entries read
//	G, consumerByName, name   C       times of the last attempt and the last success, polls
//	G, consumerByNumber, C            name
//	G, pendingByID, ID        C       delivery time, delivery count
//	G, pendingByOwner, C, ID
//
// Numbers start at 1 and are not reused. All rows of a group except the first are one range.
const (
	consumerByName byte = iota + 1
	consumerByNumber
	pendingByID
	pendingByOwner
)

// appendOrdered appends a number so that byte order is numeric order: its length, then its bytes.
func appendOrdered(b []byte, n uint64) []byte {
	var all [8]byte
	binary.BigEndian.PutUint64(all[:], n)
	length := (bits.Len64(n) + 7) / 8
	return append(append(b, byte(length)), all[8-length:]...)
}

func readOrdered(d *codec.Decoder) (n uint64) {
	for _, b := range d.Take(int(d.Byte())) {
		n = n<<8 | uint64(b)
	}
	return n
}

// prefix is the start of some keys. Its methods do not change it.
type prefix []byte

func (p prefix) extended(room int) []byte { return append(make([]byte, 0, len(p)+room), p...) }

func (p prefix) number(n uint64) prefix  { return appendOrdered(p.extended(9), n) }
func (p prefix) name(name []byte) []byte { return append(p.extended(len(name)), name...) }
func (p prefix) id(id op.StreamID) []byte {
	return appendOrdered(appendOrdered(p.extended(18), id.Milli), id.Seq)
}

// end returns the lowest key above all keys with the prefix, which starts with a length.
func (p prefix) end() []byte { return storage.PrefixEnd(nil, p) }

// groupsByName is the prefix of the groups' own rows.
var groupsByName = prefix(nil).number(0)

// ranks returns the range of the rows with the prefix.
func (p prefix) ranks(t collection.Table) (from, to int) { return t.Seek(p), t.Seek(p.end()) }

// count returns the number of rows with the prefix.
func (p prefix) count(t collection.Table) int64 {
	from, to := p.ranks(t)
	return int64(to - from)
}

// rankAfter returns the rank of the first row after the one with an ID.
func (p prefix) rankAfter(t collection.Table, id op.StreamID) int { return t.Seek(append(p.id(id), 0)) }

// between returns the range of the rows with IDs from first to last.
func (p prefix) between(t collection.Table, first, last op.StreamID) (from, to int) {
	from = t.Seek(p.id(first))
	return from, max(from, p.rankAfter(t, last))
}

// DecodeID decodes the key of an entry, which the flat encoding of a stream contains.
func DecodeID(key []byte) (id op.StreamID, ok bool) {
	d := codec.NewDecoder(key)
	id = op.StreamID{Milli: readOrdered(d), Seq: readOrdered(d)}
	return id, d.End() == nil
}

func readID(d *codec.Decoder) op.StreamID { return op.StreamID{Milli: d.Uint(), Seq: d.Uint()} }

// state is the part of a stream that is always in its head. The fields are stored in this order.
type state struct {
	lastID       op.StreamID
	firstID      op.StreamID // of the first entry, or zero
	maxDeleted   op.StreamID
	entriesAdded uint64
	// block is the newest block of entries.
	block struct{ number, entries, bytes uint64 }
	// lastNumber is the newest number of a group or consumer.
	lastNumber uint64
	// signals counts the changes that can end the wait of a consumer. See op.DeliveryState.
	signals uint64
}

func (st *state) encode() []byte {
	return codec.AppendUint(make([]byte, 0, 48), st.lastID.Milli, st.lastID.Seq, st.firstID.Milli, st.firstID.Seq,
		st.maxDeleted.Milli, st.maxDeleted.Seq, st.entriesAdded, st.block.number, st.block.entries, st.block.bytes,
		st.lastNumber, st.signals)
}

func decodeState(b []byte) (st state, ok bool) {
	d := codec.NewDecoder(b)
	st.lastID, st.firstID, st.maxDeleted, st.entriesAdded = readID(d), readID(d), readID(d), d.Uint()
	st.block.number, st.block.entries, st.block.bytes = d.Uint(), d.Uint(), d.Uint()
	st.lastNumber, st.signals = d.Uint(), d.Uint()
	return st, d.End() == nil
}

// encodeInts returns the value of a consumer or a pending entry.
func encodeInts(all ...int64) (b []byte) {
	for _, n := range all {
		b = binary.AppendVarint(b, n)
	}
	return b
}

// idAfter decodes the ID at the end of a key.
func (s *stream) idAfter(p prefix, key []byte) op.StreamID {
	s.checkRow(len(key) > len(p))
	id, ok := DecodeID(key[len(p):])
	s.checkRow(ok)
	return id
}

// checkRow ends the operation if a row is malformed or missing.
func (s *stream) checkRow(ok bool) {
	if !ok {
		s.stored.Damaged("has a malformed row")
	}
}
