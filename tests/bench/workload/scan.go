package workload

import (
	"math/rand/v2"
	"strconv"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/resp"
)

// randomRange returns the bounds of ScanKeys adjacent keys, and reuses the buffers for them. A limit alone would be
// unfair to etcd, which counts all keys of a range.
func (k keySpace) randomRange(startBuf, endBuf []byte, rng *rand.Rand) (start, end []byte) {
	first := rng.IntN(k.count - ScanKeys)
	return k.key(startBuf, first), k.key(endBuf, first+ScanKeys)
}

// newScanWorker returns a worker that reads ScanKeys adjacent keys with their values.
func newScanWorker(c *resp.Conn, rng *rand.Rand, keys keySpace, valueBytes int) load.Worker {
	var key []byte
	keepKey := func(r *resp.Reply) bool {
		key = append(key[:0], r.Bytes...)
		return isBulk(r)
	}
	isItsValue := func(r *resp.Reply) bool { return isBulk(r) && rightValue(r.Bytes, key, valueBytes) }
	isCursor := func(r *resp.Reply) bool { return isBulk(r) || r.Kind == resp.Nil }
	page := []replyCheck{isCursor, isArray(ScanKeys)}
	for range ScanKeys {
		page = append(page, isArray(3), keepKey, isItsValue, isPositive)
	}
	scan := step{command: command("KRANGE", "", "", "LIMIT", strconv.Itoa(ScanKeys)), right: isArray(2), nested: page}
	return newPipelineWorker(c, []step{scan}, func(steps []step) {
		args := steps[0].command
		args[1], args[2] = keys.randomRange(args[1], args[2], rng)
	})
}
