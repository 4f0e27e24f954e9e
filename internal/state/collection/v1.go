package collection

import "kahuna/internal/op"

// checkSizeV1 applies the limit of cluster version 1, where a collection is one flat value.
func (c *base) checkSizeV1() op.Status {
	if c.bytes > max(FlatBytesMax, len(c.record.Value)) {
		return op.TooLarge
	}
	return op.OK
}
