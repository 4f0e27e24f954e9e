package badgerx

import (
	"errors"
	"reflect"

	badger "github.com/dgraph-io/badger/v4"
)

// Size rules that Badger does not export.
const (
	// KeyBytesMax is the longest key, leaving room for the version that Badger appends.
	KeyBytesMax = 65000 - 8
	// ValueThresholdMax is the largest value threshold (maxValueThreshold).
	ValueThresholdMax = 1 << 20
	// EntryOverhead is what Txn.checkSize counts for an entry in addition to its key and value.
	EntryOverhead = 12

	// nodeBytes is skl.MaxNodeSize.
	nodeBytes = 96
	// commitOverhead is the size of the entry that ends a transaction, rounded up.
	commitOverhead = 64
)

// TxnLimits returns how many bytes and keys fit in one transaction (checkAndSetOptions,
// Txn.checkSize). The value threshold is derived from them, so they are needed before badger.Open.
func TxnLimits(memTableBytes int64) (bytes, keys int) {
	batch := int(15 * memTableBytes / 100)
	return batch - commitOverhead, batch/nodeBytes - 3
}

// SetInOrder adds entries to a transaction so that Badger writes them in the given order. There
// must be at least one entry, the keys must be distinct, and the total must be within TxnLimits.
//
// Txn.SetEntry puts entries in a map, which Txn.commitAndSend iterates in random order. It then
// appends Txn.duplicateWrites, a slice that only managed mode uses. Sorted entries find their skip
// list position in the CPU cache, which saves over a third of the CPU time of the store's write
// path (BenchmarkBatch in package storage exercises it). The transaction is the same either way, so
// SetInOrder falls back to SetEntry if the field has changed.
func SetInOrder(txn *badger.Txn, entries []*badger.Entry) error {
	list := private[[]*badger.Entry](reflect.ValueOf(txn), "duplicateWrites")
	if list != nil {
		if len(*list) > 0 {
			return errors.New("badgerx: Txn.duplicateWrites is not empty")
		}
		*list = entries[1:]
		entries = entries[:1] // Badger skips a transaction with an empty map.
	}
	for _, e := range entries {
		if err := txn.SetEntry(e); err != nil {
			return err
		}
	}
	return nil
}
