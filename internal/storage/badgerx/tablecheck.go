package badgerx

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/bits"
	"runtime/debug"
	"sort"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/y"
)

// Badger's format of a table (Builder.finishBlock and Builder.Done in package table):
//
//	table:    block... [index][length of the index 4] checksum
//	block:    [entries] checksum
//	checksum: [pb.Checksum with a CRC-32C][its length 4]
//
// Lengths are big endian. The index is an fb.TableIndex. It holds the Bloom filter, and an entry for
// each block with the block's position and first key.
const (
	lengthBytes = 4
	// checksumTag precedes the sum in an encoded pb.Checksum.
	checksumTag = 0x10
	// filterChunkBytes is the part of a Bloom filter that one sum covers.
	filterChunkBytes = 256
)

// TableChecker verifies the parts of a mapped table on which a read depends. It is safe for concurrent
// use.
//
// Badger verifies a table's index only when it opens the table, although the kernel may read those pages
// from the disk again at any time. It also treats a block that it cannot read as the end of the table.
// In both cases a read misses keys and returns no error.
//
// The checksum of the index covers all of it, which is too much to verify for each read. A TableChecker
// therefore verifies it once, and then keeps a sum of each entry and of each chunk of the filter. These
// take about a thousandth of the table's size.
type TableChecker struct {
	Mapping
	index atomic.Pointer[tableIndex] // nil until the first check
}

// tableIndex is a mapped index, with sums from the time when it was verified.
type tableIndex struct {
	mapped *fb.TableIndex
	offset int
	// entrySums has a sum for each block.
	entrySums []uint32
	// filter holds the bits of the Bloom filter, and is empty if the table has none.
	filter     []byte
	filterSums []uint32
	probes     int
}

// MapTable maps a table. The caller must call Unmap.
func MapTable(path string) (*TableChecker, error) {
	m, err := MapFile(path)
	if err != nil {
		return nil, err
	}
	return &TableChecker{Mapping: *m}, nil
}

// cutLength splits data that ends with a field and the length of that field.
func cutLength(data []byte) (rest, field []byte, ok bool) {
	end := len(data) - lengthBytes
	if end < 0 {
		return nil, nil, false
	}
	start := int64(end) - int64(binary.BigEndian.Uint32(data[end:]))
	if start < 0 {
		return nil, nil, false
	}
	return data[:start], data[start:end], true
}

// isChecksum reports whether encoded is the checksum of data. Protobuf omits a field that is zero.
func isChecksum(encoded, data []byte) bool {
	sum := crc32.Checksum(data, castagnoli)
	if sum == 0 {
		return len(encoded) == 0
	}
	want := [1 + binary.MaxVarintLen32]byte{checksumTag}
	return bytes.Equal(encoded, binary.AppendUvarint(want[:1], uint64(sum)))
}

// loadIndex returns the index. The first call verifies it.
func (t *TableChecker) loadIndex() (*tableIndex, error) {
	if x := t.index.Load(); x != nil {
		return x, nil
	}
	rest, checksum, _ := cutLength(t.data)
	blocks, content, _ := cutLength(rest)
	if len(content) == 0 || !isChecksum(checksum, content) {
		return nil, t.damaged(len(blocks), "the index does not match its checksum")
	}
	x := &tableIndex{mapped: fb.GetRootAsTableIndex(content, 0), offset: len(blocks)}
	x.entrySums = make([]uint32, x.mapped.OffsetsLength())
	for i := range x.entrySums {
		x.entrySums[i] = x.entry(i).sum()
	}
	if filter := x.mapped.BloomFilterBytes(); len(filter) > 1 {
		x.filter, x.probes = filter[:len(filter)-1], int(filter[len(filter)-1])
	}
	x.filterSums = make([]uint32, (len(x.filter)+filterChunkBytes-1)/filterChunkBytes)
	for i := range x.filterSums {
		x.filterSums[i] = x.filterSum(i)
	}
	t.index.Store(x)
	return x, nil
}

// indexEntry describes a block.
type indexEntry struct {
	offset, length uint32
	firstKey       []byte
}

func (x *tableIndex) entry(block int) indexEntry {
	var e fb.BlockOffset
	if !x.mapped.Offsets(&e, block) {
		panic("it lists no blocks")
	}
	return indexEntry{offset: e.Offset(), length: e.Len(), firstKey: e.KeyBytes()}
}

func (e indexEntry) sum() uint32 {
	return crc32.Update(e.offset^bits.RotateLeft32(e.length, 16), castagnoli, e.firstKey)
}

func (x *tableIndex) filterSum(chunk int) uint32 {
	rest := x.filter[chunk*filterChunkBytes:]
	return crc32.Checksum(rest[:min(len(rest), filterChunkBytes)], castagnoli)
}

// checkedEntry returns the index entry of a block.
func (t *TableChecker) checkedEntry(x *tableIndex, block int) (indexEntry, error) {
	e := x.entry(block)
	if e.sum() != x.entrySums[block] {
		return e, t.damaged(x.offset, fmt.Sprintf("the index entry of block %d has changed", block))
	}
	return e, nil
}

// checkBlock verifies a block and its index entry.
func (t *TableChecker) checkBlock(x *tableIndex, block int) error {
	_, err := t.checkedBlock(x, block)
	return err
}

// checkedBlock is checkBlock, and returns the block without its checksum.
func (t *TableChecker) checkedBlock(x *tableIndex, block int) ([]byte, error) {
	e, err := t.checkedEntry(x, block)
	if err != nil {
		return nil, err
	}
	content, checksum, ok := cutLength(t.data[e.offset:][:e.length])
	if !ok || !isChecksum(checksum, content) {
		return nil, t.damaged(int(e.offset), "the block does not match its checksum")
	}
	return content, nil
}

// search returns the first block whose first key is above a key. It verifies the entries that Badger's
// binary search (table.Iterator.seekFrom) visits, so that search has the same result.
func (t *TableChecker) search(x *tableIndex, key []byte) (block int, err error) {
	block = sort.Search(len(x.entrySums), func(i int) bool {
		var e indexEntry
		if err == nil {
			e, err = t.checkedEntry(x, i)
		}
		return err != nil || y.CompareKeys(e.firstKey, key) > 0
	})
	return block, err
}

// VerifyIndex verifies the index, unless an earlier check has. It returns the number of keys.
func (t *TableChecker) VerifyIndex() (keys uint64, err error) {
	defer t.endAccess(debug.SetPanicOnFault(true), &err)
	x, err := t.loadIndex()
	if err != nil {
		return 0, err
	}
	return uint64(x.mapped.KeyCount()), nil
}

// verify checks the index and every block of a table that was just mapped, and returns its largest
// version.
func (t *TableChecker) verify() (maxVersion uint64, err error) {
	defer t.endAccess(debug.SetPanicOnFault(true), &err)
	x, err := t.loadIndex()
	if err != nil {
		return 0, err
	}
	for block := range x.entrySums {
		if err := t.checkBlock(x, block); err != nil {
			return 0, err
		}
	}
	return x.mapped.MaxVersion(), nil
}

// MayHold reports whether the Bloom filter admits a key, given its y.Hash. It returns an error if damage
// could make Badger's lookup of the same hash miss the key.
func (t *TableChecker) MayHold(hash uint32) (may bool, err error) {
	defer t.endAccess(debug.SetPanicOnFault(true), &err)
	x, err := t.loadIndex()
	if err != nil {
		return false, err
	}
	if len(x.filter) == 0 {
		return true, nil
	}
	chunk, absent := x.findClearBit(hash)
	if absent && x.filterSum(chunk) == x.filterSums[chunk] {
		return false, nil
	}
	// Badger reads the position of the filter and the number of probes from the mapping each time.
	if absent || !y.Filter(x.mapped.BloomFilterBytes()).MayContain(hash) {
		return false, t.damaged(x.offset, "the Bloom filter has changed")
	}
	return true, nil
}

// findClearBit returns the chunk of a bit that excludes a hash from the filter. The bits of a hash are
// equally spaced, and their distance is the hash rotated by 15 bits.
func (x *tableIndex) findClearBit(hash uint32) (chunk int, found bool) {
	distance := bits.RotateLeft32(hash, 15)
	for probe := range uint32(x.probes) {
		bit := (hash + probe*distance) % uint32(8*len(x.filter))
		if x.filter[bit/8]>>(bit%8)&1 == 0 {
			return int(bit / 8 / filterChunkBytes), true
		}
	}
	return 0, false
}

// checkGet verifies what a point read needs after the filter has admitted its key. key ends with the
// read's version.
func (t *TableChecker) checkGet(key []byte) (err error) {
	defer t.endAccess(debug.SetPanicOnFault(true), &err)
	x, err := t.loadIndex()
	if err != nil {
		return err
	}
	after, err := t.search(x, key)
	if err == nil && after > 0 {
		err = t.checkBlock(x, after-1)
	}
	if err != nil || after == len(x.entrySums) || !y.SameKey(x.entry(after).firstKey, key) {
		return err
	}
	return t.checkBlock(x, after) // It begins with an older version of the key.
}

// BlockCursor follows an iterator over one table, and verifies each block that the iterator reaches.
// All keys end with a version. The zero value is ready for Seek.
type BlockCursor struct {
	table   *TableChecker
	reverse bool
	// block is the block that was verified last.
	block int
	// edge is the first key of the block after it, or in reverse its own first key. It is empty if no block
	// follows in the direction of iteration.
	edge []byte
}

// Seek verifies what a seek in a table reads. An empty key stands for a rewind.
func (c *BlockCursor) Seek(t *TableChecker, key []byte, reverse bool) (err error) {
	defer t.endAccess(debug.SetPanicOnFault(true), &err)
	c.table, c.reverse = t, reverse
	x, err := t.loadIndex()
	if err != nil {
		return err
	}
	after := 0
	switch {
	case len(key) > 0:
		after, err = t.search(x, key)
	case reverse:
		after = len(x.entrySums)
	}
	if err == nil && reverse && after < len(x.entrySums) {
		err = t.checkBlock(x, after) // A reverse seek may go to this block first, and then step back.
	}
	if err != nil {
		return err
	}
	return c.enter(x, max(after-1, 0))
}

// enter verifies a block, and the index entry that tells the iterator where to continue.
func (c *BlockCursor) enter(x *tableIndex, block int) error {
	c.block, c.edge = block, c.edge[:0]
	if err := c.table.checkBlock(x, block); err != nil {
		return err
	}
	next := c.next()
	if next < 0 || next == len(x.entrySums) {
		return nil
	}
	if _, err := c.table.checkedEntry(x, next); err != nil {
		return err
	}
	c.edge = append(c.edge, x.entry(max(block, next)).firstKey...)
	return nil
}

func (c *BlockCursor) next() int {
	if c.reverse {
		return c.block - 1
	}
	return c.block + 1
}

// Reach verifies the blocks from the last position up to the one in which a key belongs.
func (c *BlockCursor) Reach(key []byte) error {
	for len(c.edge) > 0 && (y.CompareKeys(key, c.edge) < 0) == c.reverse {
		if err := c.advance(); err != nil {
			return err
		}
	}
	return nil
}

// finish verifies all remaining blocks.
func (c *BlockCursor) finish() (err error) {
	for len(c.edge) > 0 && err == nil {
		err = c.advance()
	}
	return err
}

func (c *BlockCursor) advance() (err error) {
	defer c.table.endAccess(debug.SetPanicOnFault(true), &err)
	return c.enter(c.table.index.Load(), c.next())
}
