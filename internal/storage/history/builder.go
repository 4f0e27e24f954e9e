package history

import (
	"hash/crc32"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"

	"kahuna/internal/op"
)

// builder builds the content of one file in memory.
type builder struct {
	info  fileInfo
	table *table.Builder
	// packs is Dir.Packs.
	packs func(key, value []byte) bool
	// pending holds the last rows, which are not in the table yet.
	pending pack
	encoded []byte // buffer for a pack
}

// newBuilder starts a file, and allocates twice the size at which it is full. The caller must call
// finish or discard.
func (d *Dir) newBuilder(runID, level uint64, size int64) *builder {
	o := table.Options{TableSize: uint64(size), BlockSize: blockBytes, BloomFalsePositive: 0.01}
	return &builder{info: fileInfo{runID: runID, level: level, oldest: op.MaxTimestamp}, table: table.NewTableBuilder(o), packs: d.Packs}
}

// add adds a row whose key is above all earlier ones.
func (b *builder) add(key, value []byte) {
	replaced := Replaced(value)
	b.info.oldest, b.info.newest = min(b.info.oldest, replaced), max(b.info.newest, replaced)
	b.info.rows++
	packed := b.packs != nil && b.packs(key, value)
	if !packed || !b.pending.takes(key) {
		b.putPending()
	}
	if packed {
		b.pending.add(key, value)
	} else {
		b.put(key, value)
	}
}

// putPending adds the pending rows to the table. They become a pack if that saves a quarter of their size.
func (b *builder) putPending() {
	p := &b.pending
	if len(p.content) == 0 {
		return
	}
	defer p.reset()
	b.encoded = p.encode(b.encoded)
	if len(b.encoded) <= len(p.content)/4*3 {
		b.put(p.key, b.encoded)
		return
	}
	p.split()
	for i := range p.rows {
		b.put(p.row(i))
	}
}

func (b *builder) put(key, value []byte) {
	b.table.Add(key, y.ValueStruct{Value: value}, 0)
	b.info.entries++
}

func (b *builder) full() bool { return b.info.entries > 0 && b.table.ReachedCapacity() }

func (b *builder) discard() { b.table.Close() }

// finish returns the content of the file, which must have a row.
func (b *builder) finish() []byte {
	defer b.discard()
	b.putPending()
	content := b.table.Finish()
	b.info.checksum = crc32.Checksum(content, castagnoli)
	return content
}
