package kvfile

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// Writer writes an export. The output is printable ASCII, which a terminal does not interpret, and which a shell
// that converts between code pages does not change.
type Writer struct {
	out  *bufio.Writer
	line []byte
}

// NewWriter begins an export. hasRows says whether it has a stream or a sequence.
func NewWriter(w io.Writer, hasRows bool) *Writer {
	version := plainVersion
	if hasRows {
		version = rowsVersion
	}
	out := bufio.NewWriterSize(w, 64<<10)
	fmt.Fprintf(out, "{%q:%s}\n", headerMember, version) // A later write returns the error.
	return &Writer{out: out}
}

// Write adds a record.
func (w *Writer) Write(r Record) error {
	w.line = w.line[:0]
	w.addMember("key", r.Key)
	if r.Type != String {
		w.addMember("type", string(r.Type))
	}
	if r.Type.IsRow() {
		w.addRow(r)
	}
	l := layouts[r.Type]
	if l.name != "" {
		w.addMember(l.name, r.Name)
	}
	if l.value != "" {
		w.addMember(l.value, r.Value)
	}
	if r.ExpireAt != 0 {
		w.addMember("expires", formatExpiry(r.ExpireAt))
	}
	w.line[0] = '{' // It replaces the first member's comma.
	w.line = append(w.line, "}\n"...)
	_, err := w.out.Write(w.line)
	return err
}

// Finish writes the end mark, with the number of keys that the export lacks, and flushes the export. Load refuses an
// export without that mark.
func (w *Writer) Finish(missing int) error {
	fmt.Fprintf(w.out, "{%q:true", endMember)
	if missing > 0 {
		fmt.Fprintf(w.out, ",%q:%d", missingMember, missing)
	}
	w.out.WriteString("}\n")
	return w.out.Flush()
}

func (w *Writer) addRow(r Record) {
	if r.Type == Stream {
		w.addMember("part", r.Name)
	}
	for i, value := range r.Columns() {
		if c := columns[r.Name][i]; value != "" || c.form != optionalInteger {
			w.addMember(c.member, value)
		}
	}
}

func (w *Writer) addMember(name, value string) {
	if !utf8.ValidString(value) {
		name += base64Suffix
		value = base64.StdEncoding.EncodeToString([]byte(value))
	}
	w.line = appendQuoted(append(w.line, ','), name)
	w.line = appendQuoted(append(w.line, ':'), value)
}

// appendQuoted appends a JSON string of printable ASCII characters.
func appendQuoted(b []byte, s string) []byte {
	b = append(b, '"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case r == '\n':
			b = append(b, `\n`...)
		case r == '\t':
			b = append(b, `\t`...)
		case r >= ' ' && r <= '~':
			b = append(b, byte(r))
		default:
			for _, unit := range utf16.AppendRune(nil, r) {
				b = fmt.Appendf(b, `\u%04x`, unit)
			}
		}
	}
	return append(b, '"')
}
