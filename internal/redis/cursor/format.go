package cursor

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
)

// Position is the state of a scan between two pages.
type Position struct {
	op.Position
	// Pages counts the pages that the scan has read in its slot or collection.
	Pages uint64
	// Seen is a time during the scan, or 0. The scan may omit the names that did not exist then.
	Seen op.Timestamp
}

const (
	// A cursor holds a slot number in its low slotBits, and a hash above them. Hash 0 means the start of the slot.
	slotBits = 14
	// cursorLimit keeps a cursor within the 14 digits that Lua's tostring and cjson print.
	cursorLimit = 1e14
	// slotSpread is how many slot numbers a cursor can have for one slot. The hash selects one, which adds seven bits to it.
	slotSpread = 128
)

// slotOf returns the slot at which the scan continues if no node knows the cursor.
func slotOf(cursor uint64) uint16 { return uint16(cursor & (1<<slotBits - 1)) }

// encode returns the cursor of a position within a slot, and the bytes that a Table stores for it.
// Nodes of different versions must agree on both.
func encode(space op.Space, at Position, version op.ClusterVersion) (cursor uint64, stored []byte) {
	if version < op.V11 {
		return cursorV10(space, at.Slot, at.Name), bytes.Clone(at.Name)
	}
	stored = append(codec.AppendUint(nil, uint64(space), uint64(at.Slot), at.Pages, uint64(at.Seen)), at.Name...)
	sum := sha256.Sum256(stored)
	hash := 1 + binary.BigEndian.Uint64(sum[:])%(cursorLimit>>slotBits-1)
	slot := at.Slot - uint16(sum[8])%min(at.Slot+1, slotSpread)
	return hash<<slotBits | uint64(slot), stored
}

// decode returns the position in stored, and reports whether the cursor stands for it.
func decode(space op.Space, cursor uint64, stored []byte) (at Position, ok bool) {
	if cursorV10(space, slotOf(cursor), stored) == cursor {
		return Position{Slot: slotOf(cursor), Name: stored}, true
	}
	d := codec.NewDecoder(stored)
	d.Uint() // The comparison below checks the space.
	at.Slot = uint16(d.Uint())
	at.Pages = d.Uint()
	at.Seen = op.Timestamp(d.Uint())
	at.Name = d.Rest()
	if d.Bad() || at.Slot >= op.Slots {
		return at, false
	}
	issued, _ := encode(space, at, op.V11)
	return at, issued == cursor
}

// cursorV10 returns the cursor that nodes exchange at cluster version 10. Remove it when op.Oldest exceeds op.V10.
func cursorV10(space op.Space, slot uint16, name []byte) uint64 {
	const hashBits = 39
	sum := sha256.Sum256(append([]byte{byte(space)}, name...))
	hash := max(binary.BigEndian.Uint64(sum[:])>>(64-hashBits), 1)
	return hash<<slotBits | uint64(slot)
}
