package storage

import (
	"bytes"
	"encoding/binary"
	"errors"

	"kahuna/internal/op"
)

// Kind is the first byte of a storage key and identifies the type of record.
type Kind byte

// Kinds are stored on disk: only add new ones, and never reuse a byte. Field widths are in bytes,
// and esc is appendEscaped.
//
//	d [space 1][slot 2][esc(key)][sub]                             current version
//	h [space 1][slot 2][esc(key)][esc(sub)][^timestamp 8]          history, newest first
//	i [space 1][slot 2][esc(key)][sub]                             intent
//	b [space 1][slot 2][esc(key)][esc(sub)][timestamp 8][chunk 2]  chunk of a large value
//	t [slot 2][esc(primary key)][primary space 1][transaction 8]   transaction record
//	x [expiry 8][space 1][slot 2][esc(key)][sub]                   expiry index
//	n [space 1][esc(key)]                                          name index (nameindex.go)
//	v [space 1][esc(key)]                                          copy of a current version (copies.go)
//	c [space 1][millisecond 6][hash 8]                             change index (changeindex.go)
//	p [partition 4][what 1]...                                     replica state
//	m [what 1]...                                                  meta group state
//	f ...                                                          format, witness, padding, history catalog, marker of the copies
//
// Numbers are big endian. The space precedes the slot, so that the keys of one space in a range of
// slots are contiguous.
const (
	KindCurrent   Kind = 'd'
	KindHistory   Kind = 'h'
	KindIntent    Kind = 'i'
	KindChunk     Kind = 'b'
	KindRecord    Kind = 't'
	KindExpiry    Kind = 'x'
	KindName      Kind = 'n'
	KindCopy      Kind = 'v'
	KindChange    Kind = 'c'
	KindPartition Kind = 'p'
	KindMeta      Kind = 'm'
	KindFormat    Kind = 'f'
)

// The store's own keys.
var (
	formatKey    = []byte{byte(KindFormat)}
	witnessKey   = []byte{byte(KindFormat), 1} // set by a transaction that would otherwise only delete
	witnessValue = []byte{baseFormat}
)

// ErrBadKey is returned for bytes that are not a key of the expected kind. For a key read from the
// store it indicates damage.
var ErrBadKey = errors.New("storage: malformed key")

const (
	escape     = 0x00
	escapedNul = 0xFF // after escape, encodes a zero byte
	terminator = 0x01 // after escape, ends a name
)

// appendEscaped appends an encoding of name that preserves order and is never a prefix of another
// name's encoding.
func appendEscaped(dst, name []byte) []byte {
	for {
		i := bytes.IndexByte(name, 0)
		if i < 0 {
			dst = append(dst, name...)
			return append(dst, escape, terminator)
		}
		dst = append(dst, name[:i]...)
		dst = append(dst, escape, escapedNul)
		name = name[i+1:]
	}
}

// cutEscaped decodes the escaped name at the start of b. The name aliases b unless it contains zero
// bytes.
func cutEscaped(b []byte) (name, rest []byte, ok bool) {
	start := 0
	for {
		i := bytes.IndexByte(b[start:], escape)
		if i < 0 || start+i+1 >= len(b) {
			return nil, nil, false
		}
		end := start + i
		switch b[end+1] {
		case terminator:
			if name == nil {
				return b[:end:end], b[end+2:], true
			}
			return append(name, b[start:end]...), b[end+2:], true
		case escapedNul:
			if name == nil {
				name = make([]byte, 0, len(b))
			}
			name = append(append(name, b[start:end]...), 0)
			start = end + 2
		default:
			return nil, nil, false
		}
	}
}

// namedBytes is the most that a storage key adds to a name without zero bytes.
const namedBytes = 2 + 2 + 2 + 2 + 8 + 2

func appendNamed(dst []byte, k Kind, n op.Name) []byte {
	if dst == nil {
		dst = make([]byte, 0, namedBytes+len(n.Key)+len(n.Sub))
	}
	dst = append(dst, byte(k), byte(n.Space))
	dst = binary.BigEndian.AppendUint16(dst, n.Slot())
	return appendEscaped(dst, n.Key)
}

// AppendCurrent appends the key of a name's current version.
func AppendCurrent(dst []byte, n op.Name) []byte {
	return append(appendNamed(dst, KindCurrent, n), n.Sub...)
}

// AppendIntent appends the key of the intent on a name.
func AppendIntent(dst []byte, n op.Name) []byte {
	return append(appendNamed(dst, KindIntent, n), n.Sub...)
}

// AppendHistoryPrefix appends the prefix of exactly the history keys of a name.
func AppendHistoryPrefix(dst []byte, n op.Name) []byte {
	return appendEscaped(appendNamed(dst, KindHistory, n), n.Sub)
}

// AppendHistory appends the history key of the version written at ts.
func AppendHistory(dst []byte, n op.Name, ts op.Timestamp) []byte {
	return binary.BigEndian.AppendUint64(AppendHistoryPrefix(dst, n), ^uint64(ts))
}

// AppendChunkPrefix appends the prefix of exactly the chunks of the version written at ts.
func AppendChunkPrefix(dst []byte, n op.Name, ts op.Timestamp) []byte {
	dst = appendEscaped(appendNamed(dst, KindChunk, n), n.Sub)
	return binary.BigEndian.AppendUint64(dst, uint64(ts))
}

// AppendChunk appends the key of one chunk of the version written at ts.
func AppendChunk(dst []byte, n op.Name, ts op.Timestamp, chunk uint16) []byte {
	return binary.BigEndian.AppendUint16(AppendChunkPrefix(dst, n, ts), chunk)
}

// AppendRecord appends the key of a transaction record. It ignores the Sub of the primary key.
func AppendRecord(dst []byte, primary op.Name, txn op.TxnID) []byte {
	dst = append(dst, byte(KindRecord))
	dst = binary.BigEndian.AppendUint16(dst, primary.Slot())
	dst = append(appendEscaped(dst, primary.Key), byte(primary.Space))
	return binary.BigEndian.AppendUint64(dst, uint64(txn))
}

// AppendExpiry appends the key of a name's entry in the expiry index.
func AppendExpiry(dst []byte, expiry op.Timestamp, n op.Name) []byte {
	dst = AppendExpiryPrefix(dst, expiry)
	dst = append(dst, byte(n.Space))
	dst = binary.BigEndian.AppendUint16(dst, n.Slot())
	return append(appendEscaped(dst, n.Key), n.Sub...)
}

// AppendExpiryPrefix appends the smallest expiry index key for a time. It is the upper bound of a scan
// for everything that expires earlier.
func AppendExpiryPrefix(dst []byte, expiry op.Timestamp) []byte {
	return binary.BigEndian.AppendUint64(append(dst, byte(KindExpiry)), uint64(expiry))
}

// AppendPartition appends the key of an item of a replica's state. The caller may append a suffix.
func AppendPartition(dst []byte, partition uint32, what byte) []byte {
	dst = binary.BigEndian.AppendUint32(append(dst, byte(KindPartition)), partition)
	return append(dst, what)
}

// AppendMeta appends the key of an item of the meta group's state. The caller may append a suffix.
func AppendMeta(dst []byte, what byte) []byte {
	return append(dst, byte(KindMeta), what)
}

// PrefixEnd appends the smallest key that is greater than every key with the prefix. It appends
// nothing if there is no such key.
func PrefixEnd(dst, prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xFF {
			return append(append(dst, prefix[:i]...), prefix[i]+1)
		}
	}
	return dst
}

// Bounds returns the storage key range [lo, hi) of a kind and space for the positions [from, to). A
// zero to means the end of the space. KindRecord ignores the space. Bounds panics for KindExpiry,
// KindName, KindCopy, KindPartition and KindMeta, which are not ordered by position.
func Bounds(k Kind, space op.Space, from, to op.Position) (lo, hi []byte) {
	head := make([]byte, 0, 2)
	switch k {
	case KindCurrent, KindHistory, KindIntent, KindChunk:
		head = append(head, byte(k), byte(space))
	case KindRecord:
		head = append(head, byte(k))
	default:
		panic("storage: keys of kind " + string(rune(k)) + " are not ordered by position")
	}
	lo = appendPosition(bytes.Clone(head), from)
	if to.Slot == 0 && len(to.Name) == 0 {
		return lo, PrefixEnd(nil, head)
	}
	return lo, appendPosition(head, to)
}

func appendPosition(dst []byte, p op.Position) []byte {
	dst = binary.BigEndian.AppendUint16(dst, p.Slot)
	if len(p.Name) == 0 {
		return dst // the empty name sorts first in its slot
	}
	return appendEscaped(dst, p.Name)
}
