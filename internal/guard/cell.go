package guard

import (
	"hash/crc32"

	"kahuna/internal/op"
)

// All nodes must compute the same cells, so a change of these functions needs a new cluster version.

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	separator  = []byte{0}
)

// CellOf returns the cell of a whole lock, or of a lease with all its attachments, for the Key of its name.
func CellOf(key []byte) op.Cell { return op.Cell(crc32.Checksum(key, castagnoli)) }

// SubCell returns the cell of one owner's hold on a lock, or of one attachment of a lease, for the Key and Sub of its name.
func SubCell(key, sub []byte) op.Cell {
	sum := crc32.Update(uint32(CellOf(key)), castagnoli, separator)
	return op.Cell(crc32.Update(sum, castagnoli, sub))
}
