package resp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// Limits on a reply that is read from a stream.
const (
	maxLineBytes = 64 << 10
	maxBulkBytes = 512 << 20 // as in Redis
	maxElements  = 1 << 20
	maxDepth     = 16

	// bulkChunkBytes bounds how much is allocated for a bulk string ahead of the bytes received.
	bulkChunkBytes = 1 << 20
)

// ErrMalformed is wrapped by every error about input that is not valid RESP.
var ErrMalformed = errors.New("the reply is not valid RESP")

func malformed(input []byte) error { return fmt.Errorf("%w: %.40q", ErrMalformed, string(input)) }

// Token is a scalar reply or the header of an aggregate reply.
type Token struct {
	// Kind is the type byte on the wire.
	Kind byte
	// Text is the payload of a bulk string, or else the rest of the line after the type byte.
	Text []byte
	// Int is the value of an integer, 1 or 0 for a boolean, the length of a bulk string or
	// aggregate (a map counts pairs), or -1 for the RESP2 nulls "$-1" and "*-1".
	Int int64
}

// Decoder splits RESP2 or RESP3 replies into tokens.
type Decoder struct {
	stream *bufio.Reader // nil when decoding from buf
	buf    []byte
}

// NewDecoder returns a Decoder of the replies in b. Its tokens alias b.
func NewDecoder(b []byte) Decoder { return Decoder{buf: b} }

// Next returns the next token. The elements of an aggregate follow as further tokens.
func (d *Decoder) Next() (Token, error) {
	line, err := d.line()
	if err != nil {
		return Token{}, err
	}
	end := len(line) - 2
	if end < 1 || bytes.IndexByte(line, '\r') != end {
		return Token{}, malformed(line)
	}
	t := Token{Kind: line[0], Text: line[1:end]}
	if !t.parse() {
		return Token{}, malformed(line[:end])
	}
	if t.Int >= 0 && (t.Kind == '$' || t.Kind == '=' || t.Kind == '!') {
		t.Text, err = d.bulk(int(t.Int))
	}
	return t, err
}

// parse sets t.Int from t.Text and reports whether the line is valid for its kind.
func (t *Token) parse() bool {
	var err error
	switch t.Kind {
	case '+', '-', '(':
		return true
	case '_':
		return len(t.Text) == 0
	case '#':
		if string(t.Text) == "t" {
			t.Int = 1
		}
		return t.Int == 1 || string(t.Text) == "f"
	case ',':
		_, err = strconv.ParseFloat(string(t.Text), 64)
		return err == nil
	case ':':
		t.Int, err = strconv.ParseInt(string(t.Text), 10, 64)
		return err == nil
	case '$', '=', '!', '*', '%', '~', '>':
		t.Int, err = strconv.ParseInt(string(t.Text), 10, 64)
		null := t.Int == -1 && (t.Kind == '$' || t.Kind == '*')
		return err == nil && (null || t.Int >= 0 && t.Int <= maxBulkBytes)
	}
	return false
}

// line returns the input up to and including the next LF.
func (d *Decoder) line() (line []byte, err error) {
	if d.stream == nil {
		n := bytes.IndexByte(d.buf, '\n') + 1
		if n == 0 {
			return nil, io.ErrUnexpectedEOF
		}
		line, d.buf = d.buf[:n], d.buf[n:]
		return line, nil
	}
	for err = bufio.ErrBufferFull; errors.Is(err, bufio.ErrBufferFull); {
		var part []byte
		part, err = d.stream.ReadSlice('\n')
		if line = append(line, part...); len(line) > maxLineBytes {
			return nil, malformed(line)
		}
	}
	return line, err
}

// bulk returns the next n bytes and consumes the CRLF after them.
func (d *Decoder) bulk(n int) (b []byte, err error) {
	if d.stream == nil {
		if len(d.buf) < n+2 {
			return nil, io.ErrUnexpectedEOF
		}
		b, d.buf = d.buf[:n+2], d.buf[n+2:]
	}
	for have := len(b); have < n+2; have = len(b) {
		b = append(b, make([]byte, min(n+2-have, bulkChunkBytes))...)
		if _, err := io.ReadFull(d.stream, b[have:]); err != nil {
			return nil, err
		}
	}
	if string(b[n:]) != "\r\n" {
		return nil, malformed(b)
	}
	return b[:n], nil
}

// Reply is one complete reply.
type Reply struct {
	// Kind is the type byte on the wire, except that every null has the kind '_'.
	Kind byte
	// Text is the text of a scalar reply.
	Text string
	// Int is the value of an integer, or 1 or 0 for a boolean.
	Int int64
	// Parts holds the elements of an aggregate. A map alternates keys and values.
	Parts []*Reply
}

// ReadReply reads one reply from in. I/O errors are returned unwrapped.
func ReadReply(in *bufio.Reader) (*Reply, error) {
	d := Decoder{stream: in}
	return d.reply(0)
}

// Elements returns the encoded elements of an array reply. They alias b.
func Elements(b []byte) (elements [][]byte, err error) {
	d := NewDecoder(b)
	header, err := d.Next()
	if err != nil || header.Kind != '*' {
		return nil, malformed(b)
	}
	for range header.Int {
		rest := d.buf
		if _, err := d.reply(1); err != nil {
			return nil, err
		}
		elements = append(elements, rest[:len(rest)-len(d.buf)])
	}
	return elements, nil
}

func (d *Decoder) reply(depth int) (*Reply, error) {
	t, err := d.Next()
	if err != nil {
		return nil, err
	}
	r := &Reply{Kind: t.Kind}
	switch {
	case t.Kind == ':' || t.Kind == '#':
		r.Text, r.Int = string(t.Text), t.Int
	case t.Int < 0:
		r.Kind = '_'
	case !r.aggregate():
		r.Text = string(t.Text)
	case t.Int > maxElements || depth >= maxDepth:
		return nil, malformed(append([]byte{t.Kind}, t.Text...))
	default:
		if t.Kind == '%' {
			t.Int *= 2
		}
		for range t.Int {
			part, err := d.reply(depth + 1)
			if err != nil {
				return nil, err
			}
			r.Parts = append(r.Parts, part)
		}
	}
	return r, nil
}

func (r *Reply) aggregate() bool { return strings.IndexByte("*%~>", r.Kind) >= 0 }

// Nil reports whether r is a null.
func (r *Reply) Nil() bool { return r.Kind == '_' }

// Err returns the text of an error reply, or "" for any other reply.
func (r *Reply) Err() string {
	if r.Kind == '-' || r.Kind == '!' {
		return r.Text
	}
	return ""
}

// Field returns the value of name in a map or in a flat array of pairs, or nil if it is absent.
func (r *Reply) Field(name string) *Reply {
	for i := 0; i+1 < len(r.Parts); i += 2 {
		if r.Parts[i].Text == name {
			return r.Parts[i+1]
		}
	}
	return nil
}

// String formats r for diagnostics. It truncates long strings.
func (r *Reply) String() string {
	switch {
	case r.Kind == ':':
		return strconv.FormatInt(r.Int, 10)
	case r.Nil():
		return "(nil)"
	case r.aggregate():
		return fmt.Sprint(r.Parts)
	}
	return fmt.Sprintf("%c%.120q", r.Kind, r.Text)
}
