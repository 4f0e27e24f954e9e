// Package resp writes and reads replies of the Redis serialization protocol, versions 2 and 3.
//
// A Writer appends replies to a buffer in the protocol version of its client, so the command layer
// chooses the type of a reply (map, null, double) and not its encoding. ReadReply and
// Decoder parse replies for clients, tests and scripts.
package resp

import (
	"strconv"
	"sync/atomic"
)

// Protocol versions that HELLO can choose.
const (
	RESP2 = 2
	RESP3 = 3
)

// Writer appends replies to a buffer. The zero value is ready to use and writes RESP2.
//
// A Writer is not safe for concurrent use, except for Proto. The caller must write complete
// replies, such as exactly two elements after Array(2); the Writer does not check this.
type Writer struct {
	buf     []byte
	resp3   atomic.Bool
	onError func(text string)
}

// OnError sets a function that is called with every error appended. fn may be nil.
func (w *Writer) OnError(fn func(text string)) { w.onError = fn }

// Proto returns the protocol version, 2 or 3.
func (w *Writer) Proto() int {
	if w.resp3.Load() {
		return RESP3
	}
	return RESP2
}

// SetProto sets the protocol version of later replies. Any value other than 3 means 2.
func (w *Writer) SetProto(version int) {
	if w.resp3.Load() != (version == RESP3) {
		w.resp3.Store(version == RESP3)
	}
}

// Bytes returns the bytes written so far. They are valid until the Writer is next modified.
func (w *Writer) Bytes() []byte { return w.buf }

// Len returns the number of bytes written so far.
func (w *Writer) Len() int { return len(w.buf) }

// Cap returns the capacity of the buffer.
func (w *Writer) Cap() int { return cap(w.buf) }

// Reset empties the buffer and keeps its memory and the protocol version.
func (w *Writer) Reset() { w.buf = w.buf[:0] }

// Release empties and frees the buffer, so that an idle Writer uses no memory.
func (w *Writer) Release() { w.buf = nil }

// Truncate discards all but the first n bytes, for example to replace a partial reply with an
// error. It panics if n is not in [0, Len()].
func (w *Writer) Truncate(n int) {
	if n > len(w.buf) {
		panic("resp: Truncate beyond what was written")
	}
	w.buf = w.buf[:n]
}

// Raw appends replies that are already encoded in the current protocol version.
func (w *Writer) Raw(replies []byte) { w.buf = append(w.buf, replies...) }

// SimpleString appends a status such as OK. CR and LF in it become spaces.
func (w *Writer) SimpleString(text string) { w.line('+', text) }

// Error appends an error. The text starts with its prefix word ("ERR syntax error"); CR and LF in
// it become spaces.
func (w *Writer) Error(text string) {
	if w.onError != nil {
		w.onError(text)
	}
	w.line('-', text)
}

// Int appends a signed integer.
func (w *Writer) Int(n int64) { w.header(':', n) }

// Uint appends an unsigned integer.
func (w *Writer) Uint(n uint64) {
	w.buf = append(w.buf, ':')
	w.buf = strconv.AppendUint(w.buf, n, 10)
	w.crlf()
}

// Bulk appends a binary safe string. A nil slice is an empty string; see Null for "no value".
func (w *Writer) Bulk(value []byte) {
	w.header('$', int64(len(value)))
	w.buf = append(w.buf, value...)
	w.crlf()
}

// BulkString appends a binary safe string.
func (w *Writer) BulkString(value string) {
	w.header('$', int64(len(value)))
	w.buf = append(w.buf, value...)
	w.crlf()
}

// Null appends a null value: "$-1" in RESP2, "_" in RESP3.
func (w *Writer) Null() { w.byVersion("$-1\r\n", "_\r\n") }

// NullArray appends a null array: "*-1" in RESP2, "_" in RESP3.
func (w *Writer) NullArray() { w.byVersion("*-1\r\n", "_\r\n") }

// Array begins an array of n replies.
func (w *Writer) Array(n int) { w.header('*', int64(n)) }

func (w *Writer) byVersion(two, three string) {
	if w.resp3.Load() {
		w.buf = append(w.buf, three...)
		return
	}
	w.buf = append(w.buf, two...)
}

// header appends "<kind><n>\r\n".
func (w *Writer) header(kind byte, n int64) {
	if n >= 0 && n <= 9 {
		w.buf = append(w.buf, kind, byte('0'+n), '\r', '\n')
		return
	}
	w.buf = append(w.buf, kind)
	w.buf = strconv.AppendInt(w.buf, n, 10)
	w.crlf()
}

// line appends kind, text and CRLF. It replaces CR and LF in text, which would end the reply early
// and make the rest look like further replies.
func (w *Writer) line(kind byte, text string) {
	w.buf = append(w.buf, kind)
	from := len(w.buf)
	w.buf = append(w.buf, text...)
	for i := from; i < len(w.buf); i++ {
		if w.buf[i] == '\r' || w.buf[i] == '\n' {
			w.buf[i] = ' '
		}
	}
	w.crlf()
}

func (w *Writer) crlf() { w.buf = append(w.buf, '\r', '\n') }
