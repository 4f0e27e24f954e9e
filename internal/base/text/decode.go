package text

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
)

// DecodeFile returns the content of a text file without its byte order mark. It converts UTF-16 to
// UTF-8 if the mark announces it, and leaves all other bytes unchanged.
func DecodeFile(data []byte) []byte {
	var order binary.ByteOrder
	switch {
	case len(data)%2 == 0 && bytes.HasPrefix(data, []byte{0xff, 0xfe}):
		order = binary.LittleEndian
	case len(data)%2 == 0 && bytes.HasPrefix(data, []byte{0xfe, 0xff}):
		order = binary.BigEndian
	default:
		return bytes.TrimPrefix(data, []byte("\ufeff"))
	}
	units := make([]uint16, len(data)/2-1)
	for i := range units {
		units[i] = order.Uint16(data[2+2*i:])
	}
	return []byte(string(utf16.Decode(units)))
}
