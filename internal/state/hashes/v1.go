package hashes

import (
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// limitedV1 adds the limit of cluster version 1 to a rule: a hash in the flat encoding cannot grow
// beyond the maxBytes of its operation.
func limitedV1(v mvcc.View, maxBytes uint64, rule func(*collection.Hash) op.Result) func(*collection.Hash) op.Result {
	if v.Version() >= op.V2 {
		return rule
	}
	return func(h *collection.Hash) op.Result {
		before := h.Bytes()
		res := rule(h)
		if h.Bytes() > before && uint64(h.Bytes()) > maxBytes {
			return op.Result{Status: op.TooLarge}
		}
		return res
	}
}
