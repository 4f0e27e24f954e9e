package collection

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/op"
)

// unstagedFlag replaces stagedFlag in the generations that Unstage renames. No timestamp has this bit.
const unstagedFlag = 1 << 54

// Unstage renames a staged generation in a row of a backup, which may be a head or a page. A restore
// that sets cluster time back calls it for all rows. Transactions and the sweep would otherwise take a
// generation from the future for a copy in progress.
func Unstage(r *op.Row) error {
	switch {
	case r.Name.Space == op.SpacePage && StagedAt(r.Name.Sub) != 0:
		generation := uint64(StagedAt(r.Name.Sub)) | unstagedFlag
		r.Name.Sub = bytes.Clone(r.Name.Sub)
		binary.BigEndian.PutUint64(r.Name.Sub, generation)
	case r.Name.Space == op.SpaceKey && IsHead(r.Type, r.Value):
		h, err := decodeHead(r.Value)
		if err != nil || h.generation&stagedFlag == 0 {
			return err
		}
		h.generation = h.generation&^stagedFlag | unstagedFlag
		r.Value = h.encode()
	}
	return nil
}
