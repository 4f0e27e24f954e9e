package storage

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/op"
)

// A legacy name is one that release 1.0.0 stored and that begins with the database tag. That release
// computed the slot from the whole name, so lookups now go to another slot, and a scan that seeks by
// the name's slot would skip keys or never end. The records stay after such a name is deleted,
// because MVCC GC cannot reach them. All scans therefore omit them, apart from WalkTagged.
//
// Deleting the records once, at the start, would not replace that filter. A replica that was behind can
// write them later, from an old log entry that its leader sends, and would then differ from its peers.

// isLegacy reports whether a storage key belongs to a legacy name. It cannot recognize an entry of
// the name index whose name is also that of a key in some database.
func isLegacy(key []byte) bool {
	var head int // the bytes before the name
	switch Kind(key[0]) {
	case KindCurrent, KindHistory, KindIntent, KindChunk:
		head = 4
	case KindExpiry:
		head = 12
	case KindName:
		head = 2
	default:
		return false
	}
	if len(key) <= head || !op.Tagged(key[head:]) { // The tag has no byte that is escaped.
		return false
	}
	name, _, ok := cutEscaped(key[head:])
	if !ok {
		return false // The caller reports the damage.
	}
	return !op.Qualified(name) || Kind(key[0]) != KindName && binary.BigEndian.Uint16(key[head-2:]) != op.Slot(name)
}

// WalkTagged calls fn for the current records of a space whose names begin with the database tag,
// including those of legacy names. It seeks past the other names, at most twice per slot. The
// arguments of fn are valid only during the call.
func (v *Snapshot) WalkTagged(sp op.Space, fn func(n op.Name, value []byte, legacy bool) (more bool)) error {
	lo, hi := Bounds(KindCurrent, sp, op.Position{}, op.Position{})
	tag := op.Tag()
	return v.rows(span{lo: lo, hi: hi, legacy: true}, func(key, value []byte, _ bool) ([]byte, bool, error) {
		n, err := ParseCurrent(key)
		if err != nil {
			return nil, false, err
		}
		if op.Tagged(n.Key) {
			return nil, fn(n, value, isLegacy(key)), nil
		}
		next := op.Position{Slot: binary.BigEndian.Uint16(key[2:]), Name: tag}
		if bytes.Compare(n.Key, tag) > 0 {
			next.Slot++
		}
		to, _ := Bounds(KindCurrent, sp, next, op.Position{})
		return to, next.Slot < op.Slots, nil
	})
}
