package collection

import (
	"kahuna/internal/op"
)

// staysFlat reports whether the collection must be saved as cluster version 1 does. A transaction
// that began at version 1 can meet a head or a newer type, and either proves that the cluster has
// reached version 2.
func (c *base) staysFlat() bool {
	return c.pages.view.Version() < op.V2 && (c.kind == op.TypeHash || c.kind == op.TypeList) && !IsHead(c.kind, c.record.Value)
}

// checkSizeV1 applies the limit of cluster version 1, where a collection is one flat value.
func (c *base) checkSizeV1() op.Status {
	if c.bytes > max(FlatBytesMax, len(c.record.Value)) {
		return op.TooLarge
	}
	return op.OK
}
