package badgerx

import (
	"bytes"
	"encoding/binary"
	"runtime/debug"
	"sort"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/y"
)

// Ceiling returns the first row at or after a key, or a nil key if there is none. The table must be uncompressed, and its
// keys must be in byte order. The row's key is built in buf, and its value points into the mapping.
//
// It replaces a table.Iterator, which allocates, and repeats the search and the checksum of a BlockCursor.
func (t *TableChecker) Ceiling(buf, key []byte) (found, value []byte, err error) {
	defer t.endAccess(debug.SetPanicOnFault(true), &err)
	x, err := t.loadIndex()
	if err != nil {
		return nil, nil, err
	}
	// The search ends between two entries that it has compared with the key. If those are intact, its result is right.
	blocks := len(x.entrySums)
	after := sort.Search(blocks, func(i int) bool {
		var e fb.BlockOffset
		return x.mapped.Offsets(&e, i) && bytes.Compare(e.KeyBytes(), key) > 0
	})
	if after < blocks {
		_, err = t.checkedEntry(x, after)
	}
	for i := max(after-1, 0); err == nil && i < min(after+1, blocks); i++ {
		content, err := t.checkedBlock(x, i)
		if err != nil {
			return nil, nil, err
		}
		if found, value = parseBlock(content).ceiling(buf, key); found != nil {
			return found, value, nil
		}
	}
	return nil, nil, err
}

// block is the content of a block (Builder.addHelper and Builder.finishBlock in package table):
//
//	block: row... [offset of each row 4]... [number of rows 4]
//	row:   [bytes shared with the first key 2][length of the rest of the key 2][rest][y.ValueStruct]
//
// Only the number of rows is big endian.
type block struct{ rows, offsets []byte }

const rowHeaderBytes = 4

func parseBlock(content []byte) block {
	end := len(content) - lengthBytes
	start := end - lengthBytes*int(binary.BigEndian.Uint32(content[end:]))
	return block{rows: content[:start], offsets: content[start:end]}
}

// ceiling is Ceiling within the block.
func (b block) ceiling(buf, key []byte) (found, value []byte) {
	rows := len(b.offsets) / lengthBytes
	i := sort.Search(rows, func(i int) bool {
		buf, _ = b.row(buf, i)
		return bytes.Compare(buf, key) >= 0
	})
	if i == rows {
		return nil, nil
	}
	found, encoded := b.row(buf, i)
	var v y.ValueStruct
	v.Decode(encoded)
	return found, v.Value
}

// row returns the key of a row in buf, and the encoded value.
func (b block) row(buf []byte, i int) (key, value []byte) {
	row, offsets := b.rows, b.offsets[lengthBytes*i:]
	if len(offsets) > lengthBytes {
		row = row[:binary.NativeEndian.Uint32(offsets[lengthBytes:])]
	}
	row = row[binary.NativeEndian.Uint32(offsets):]
	shared, rest := binary.NativeEndian.Uint16(row), binary.NativeEndian.Uint16(row[2:])
	row = row[rowHeaderBytes:]
	buf = append(buf[:0], b.rows[rowHeaderBytes:][:shared]...)
	return append(buf, row[:rest]...), row[rest:]
}
