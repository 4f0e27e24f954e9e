package kvfile

import (
	"bufio"
	"encoding/binary"
	"io"
)

// Position is the place of a record in a File. The first record has position 0.
type Position int64

// In the spool, a record has a header of six numbers: its line, its expiry time, and the lengths of the four
// strings that follow.
const headerBytes = 2*8 + 4*4

func appendRecord(b []byte, r Record) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(r.Line))
	b = binary.BigEndian.AppendUint64(b, uint64(r.ExpireAt))
	strings := [...]string{r.Key, string(r.Type), r.Name, r.Value}
	for _, s := range strings {
		b = binary.BigEndian.AppendUint32(b, uint32(len(s)))
	}
	for _, s := range strings {
		b = append(b, s...)
	}
	return b
}

// Cursor reads the records of a File in their order.
type Cursor struct {
	in        *bufio.Reader
	next, end Position
}

// Position returns the position of the next record.
func (c *Cursor) Position() Position { return c.next }

// More reports whether there is a next record.
func (c *Cursor) More() bool { return c.next < c.end }

// Next returns the next record.
func (c *Cursor) Next() (r Record, err error) {
	var header [headerBytes]byte
	if _, err := io.ReadFull(c.in, header[:]); err != nil {
		return r, &StorageError{err}
	}
	c.next += headerBytes
	r.Line = int64(binary.BigEndian.Uint64(header[0:]))
	r.ExpireAt = int64(binary.BigEndian.Uint64(header[8:]))
	for i, s := range [...]*string{&r.Key, (*string)(&r.Type), &r.Name, &r.Value} {
		content := make([]byte, binary.BigEndian.Uint32(header[16+4*i:]))
		if _, err := io.ReadFull(c.in, content); err != nil {
			return r, &StorageError{err}
		}
		c.next += Position(len(content))
		*s = string(content)
	}
	return r, nil
}
