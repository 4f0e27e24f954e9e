package resp

import "math/big"

// Map begins a map with the given number of key-value pairs. In RESP2 it is an array of twice that
// length.
func (w *Writer) Map(pairs int) {
	if w.resp3.Load() {
		w.header('%', int64(pairs))
		return
	}
	w.header('*', 2*int64(pairs))
}

// Set begins a set of n replies without order; an array in RESP2.
func (w *Writer) Set(n int) { w.aggregate('~', n) }

// Push begins out-of-band data of n replies (a message of a subscription, an invalidation); an
// array in RESP2.
func (w *Writer) Push(n int) { w.aggregate('>', n) }

func (w *Writer) aggregate(kind byte, n int) {
	if !w.resp3.Load() {
		kind = '*'
	}
	w.header(kind, int64(n))
}

// Bool appends a boolean; the integer 1 or 0 in RESP2.
func (w *Writer) Bool(value bool) {
	if value {
		w.byVersion(":1\r\n", "#t\r\n")
		return
	}
	w.byVersion(":0\r\n", "#f\r\n")
}

// Double appends the shortest representation of value that parses back exactly, formatted as in
// Redis; a bulk string in RESP2. Special values are "inf", "-inf" and "nan".
func (w *Writer) Double(value float64) {
	var scratch [32]byte
	w.double(appendDouble(scratch[:0], value))
}

// Score is Double for the score of a sorted set. See AppendScore.
func (w *Writer) Score(value float64) {
	var scratch [32]byte
	w.double(AppendScore(scratch[:0], value))
}

func (w *Writer) double(text []byte) {
	if !w.resp3.Load() {
		w.Bulk(text)
		return
	}
	w.buf = append(w.buf, ',')
	w.buf = append(w.buf, text...)
	w.crlf()
}

// BigNumber appends an integer of any size; a bulk string in RESP2.
func (w *Writer) BigNumber(value *big.Int) {
	if !w.resp3.Load() {
		w.BulkString(value.String())
		return
	}
	w.buf = append(w.buf, '(')
	w.buf = value.Append(w.buf, 10)
	w.crlf()
}

// Verbatim appends text that a client displays unchanged; a bulk string in RESP2. format is "txt"
// or "mkd". Verbatim panics if format is not three bytes long.
func (w *Writer) Verbatim(format, text string) {
	if len(format) != 3 {
		panic("resp: the format of a verbatim string has three bytes")
	}
	if !w.resp3.Load() {
		w.BulkString(text)
		return
	}
	w.header('=', int64(len(format)+1+len(text)))
	w.buf = append(w.buf, format...)
	w.buf = append(w.buf, ':')
	w.buf = append(w.buf, text...)
	w.crlf()
}

// Error is a Go error whose text is a complete error reply, starting with its prefix word. It
// concerns one command only: inside a transaction it becomes that command's reply, whereas any
// other error aborts the transaction.
type Error string

func (e Error) Error() string { return string(e) }
