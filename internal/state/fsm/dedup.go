package fsm

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// A node that forwards writes to another node attaches a request id to each message. If it gets no
// response, it resends the message to the same leader or the next one, and the writes still run at
// most once:
//
//   - A request id consists of the sender's incarnation (a timestamp taken at each start), a slot,
//     and a sequence number that increases within the slot. A slot has one message in flight.
//   - The table keeps the last sequence number of each slot with its results. A repeat of it does
//     not run and gets those results. A lower number does not run either and gets Unknown.
//   - Retryable rejections and no-op entries are recorded too. The sender retries those operations
//     under a new id, so a delayed copy with the old id must not run.
//   - Above IncarnationsMax incarnations, the oldest is evicted. From then on, every incarnation up
//     to that one gets Unknown.

// RequestID identifies a forwarded message, which covers consecutive request batches of an entry.
type RequestID struct {
	First       int // index of the first batch in the entry
	Batches     int // number of batches
	Incarnation op.Timestamp
	Slot        byte
	Seq         uint64 // starts at 1
}

const (
	// IncarnationsMax is twice the maximum number of nodes, because restarts leave old incarnations behind
	IncarnationsMax  = 8192
	keptResultsBytes = 16 << 10 // larger results are not kept; a retry gets Unknown
	keptResultsAll   = 1 << 20  // shared by all incarnations; lowers the limit above 64 of them
)

// keptMax returns the limit for the results kept under one request id. It depends only on the log.
func (n *dedupTable) keptMax() int { return min(keptResultsBytes, keptResultsAll/max(1, len(n.last))) }

// whatDedup is the key suffix of the deduplication table. The incarnation and the slot follow it.
// The highest evicted incarnation is stored under incarnation 0.
const whatDedup byte = 3

// dedupTable mirrors the last sequence number of each slot in memory. The results are only in the
// store.
type dedupTable struct {
	id      uint32 // the partition
	last    map[op.Timestamp]map[byte]uint64
	evicted op.Timestamp // incarnations up to this one have been evicted
}

func dedupKey(id uint32, incarnation op.Timestamp, slot byte) []byte {
	k := storage.AppendPartition(nil, id, whatDedup)
	return append(binary.BigEndian.AppendUint64(k, uint64(incarnation)), slot)
}

func loadDedupTable(r mvcc.Reader, id uint32) (n dedupTable, err error) {
	n.id, n.last = id, map[op.Timestamp]map[byte]uint64{}
	lo := storage.AppendPartition(nil, id, whatDedup)
	err = r.Scan(lo, storage.PrefixEnd(nil, lo), false, false, func(key, value []byte) (bool, error) {
		rest := key[len(lo):]
		if len(rest) != 9 || len(value) < 9 || value[0] != stateFormat {
			return false, fmt.Errorf("the deduplication table of partition %d: %w", id, mvcc.ErrDamaged)
		}
		incarnation, seq := op.Timestamp(binary.BigEndian.Uint64(rest)), binary.BigEndian.Uint64(value[1:])
		if incarnation == 0 {
			n.evicted = op.Timestamp(seq)
		} else {
			n.setLast(incarnation, rest[8], seq)
		}
		return true, nil
	})
	return n, err
}

func (n *dedupTable) setLast(incarnation op.Timestamp, slot byte, seq uint64) {
	slots := n.last[incarnation]
	if slots == nil {
		slots = map[byte]uint64{}
		n.last[incarnation] = slots
	}
	slots[slot] = seq
}

// rowGetter reads the rows of a deduplication table.
type rowGetter interface {
	Get(key []byte) (value []byte, found bool, err error)
}

// lookup reports whether the batches under a request id must not run. If so, it returns their count
// results: the stored ones, or Unknown.
func (n *dedupTable) lookup(b rowGetter, at *RequestID, count int) (results []op.Result, known bool, err error) {
	last := n.last[at.Incarnation][at.Slot]
	if at.Incarnation > n.evicted && at.Seq > last {
		return nil, false, nil
	}
	results = slices.Repeat([]op.Result{{Status: op.Unknown}}, count)
	if at.Seq != last {
		return results, true, nil
	}
	value, found, err := b.Get(dedupKey(n.id, at.Incarnation, at.Slot))
	if err != nil || !found || len(value) == 9 {
		return results, true, err
	}
	rest := clip(value[9:])
	kept := make([]op.Result, 0, count)
	for len(rest) > 0 {
		var r op.Result
		r, rest, err = op.DecodeResult(rest)
		if err != nil {
			return nil, false, fmt.Errorf("a result in the deduplication table of partition %d: %w", n.id, mvcc.ErrDamaged)
		}
		kept = append(kept, r)
	}
	if len(kept) != count {
		return results, true, nil // the retry differs from the original message
	}
	return kept, true, nil
}

// record stores a request id, and its results if they fit into the entry's write limit.
func (n *dedupTable) record(b *entryBatch, at *RequestID, results []op.Result) {
	value := binary.BigEndian.AppendUint64([]byte{stateFormat}, at.Seq)
	for i := range results {
		value = op.AppendResult(value, &results[i])
		if len(value) > n.keptMax() || !b.fits(len(value)+2*mvcc.RowBytes) {
			value = value[:9]
			break
		}
	}
	if n.last[at.Incarnation] == nil && len(n.last) >= IncarnationsMax {
		n.evictOldest(b)
	}
	b.Set(dedupKey(n.id, at.Incarnation, at.Slot), value)
	n.setLast(at.Incarnation, at.Slot, at.Seq)
}

func (n *dedupTable) evictOldest(b mvcc.Batch) {
	smallest := slices.Min(slices.Collect(maps.Keys(n.last)))
	for slot := range n.last[smallest] {
		b.Delete(dedupKey(n.id, smallest, slot))
	}
	delete(n.last, smallest)
	n.evicted = max(n.evicted, smallest)
	b.Set(dedupKey(n.id, 0, 0), binary.BigEndian.AppendUint64([]byte{stateFormat}, uint64(n.evicted)))
}
