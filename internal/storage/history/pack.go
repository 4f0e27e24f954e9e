package history

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/minio/minlz"

	"kahuna/internal/base/codec"
)

// A pack is one entry of a table that holds adjacent rows of one name. Two versions of a collection's node differ in a few
// bytes, so they compress well together. The entry has the key of the pack's last row, so a forward seek for any of its
// rows finds it.
//
//	value    [packFormat 1][MinLZ block of the content]
//	content  ([length of the rest: uvarint][^timestamp 8][value of the row])...
const (
	packFormat = 'p'
	// packBytes is the size of the content at which a pack is full. A read of one row decompresses all of it.
	packBytes = 8 << 10
)

func isPack(value []byte) bool { return len(value) > 0 && value[0] == packFormat }

// pack is the content of a pack. It reuses its memory.
type pack struct {
	// key is the key of the row that was added or returned last.
	key     []byte
	content []byte
	// rows holds the end of each row's key, followed by its value. It is set by split.
	rows [][]byte
}

func (p *pack) reset() { p.content, p.rows = p.content[:0], p.rows[:0] }

// takes reports whether the pack has room for a row, and holds no other name.
func (p *pack) takes(key []byte) bool {
	return len(p.content) == 0 || len(p.content) < packBytes && sameName(key, p.key)
}

func (p *pack) add(key, value []byte) {
	p.key = append(p.key[:0], key...)
	p.content = binary.AppendUvarint(p.content, uint64(timestampBytes+len(value)))
	p.content = append(p.content, key[len(key)-timestampBytes:]...)
	p.content = append(p.content, value...)
}

// encode returns the value of the pack's entry, which it builds in buf.
func (p *pack) encode(buf []byte) []byte {
	buf = append(slices.Grow(buf[:0], 1+minlz.MaxEncodedLen(len(p.content))), packFormat)
	block, _ := minlz.Encode(buf[1:cap(buf)], p.content, minlz.LevelFastest) // It fails only above 8 MiB.
	return append(buf, block...)
}

// decode replaces the pack by an entry of a file.
func (p *pack) decode(f *file, key, value []byte) (err error) {
	p.key = append(p.key[:0], key...)
	p.content, err = minlz.Decode(p.content[:cap(p.content)], value[1:])
	if err != nil || !p.split() {
		return f.damaged("a pack of versions cannot be decoded")
	}
	return nil
}

// split sets rows, and reports whether the content is valid.
func (p *pack) split() bool {
	p.rows = p.rows[:0]
	for d := codec.NewDecoder(p.content); d.More(); {
		row := d.Bytes()
		if len(row) < timestampBytes+HeaderBytes {
			return false
		}
		p.rows = append(p.rows, row)
	}
	return len(p.rows) > 0
}

// row returns a row. Its key is valid until the next call.
func (p *pack) row(i int) (key, value []byte) {
	copy(p.key[len(p.key)-timestampBytes:], p.rows[i])
	return p.key, p.rows[i][timestampBytes:]
}

// ceiling returns the first row at or after a key of the pack's name. The key must not be above the last row.
func (p *pack) ceiling(key []byte) (found, value []byte) {
	i, _ := slices.BinarySearchFunc(p.rows, binary.BigEndian.Uint64(key[len(key)-timestampBytes:]), func(row []byte, wanted uint64) int {
		return cmp.Compare(binary.BigEndian.Uint64(row), wanted)
	})
	return p.row(i)
}
