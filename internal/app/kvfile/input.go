package kvfile

import (
	"bufio"
	"bytes"
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// objectBytesMax bounds the text of one record, and thus the memory of the parser. A field and a value of 4 MiB each
// fit even if every byte is escaped.
const objectBytesMax = 64 << 20

var errLongObject = fmt.Errorf("an object has more than %d MiB, which no key can have; check that this is the right file", objectBytesMax>>20)

// input is the text of a file in UTF-8, without a byte order mark. It finds the line of an offset.
type input struct {
	text io.Reader
	// converted is set if the file begins with the mark of UTF-16. The conversion replaces invalid text with U+FFFD.
	converted bool
	// asked is the last offset of lineAt.
	asked int64
	// line is the line at asked.
	line int64
	// pending has the bytes after asked that Read has returned.
	pending bytes.Buffer
}

func newInput(r io.Reader) (*input, error) {
	raw := bufio.NewReader(r)
	first, err := raw.Peek(1)
	if err != nil && err != io.EOF {
		return nil, err
	}
	decoded := transform.NewReader(raw, unicode.BOMOverride(transform.Nop))
	return &input{text: decoded, converted: len(first) > 0 && first[0] >= 0xfe, line: 1}, nil
}

func (in *input) Read(p []byte) (int, error) {
	if in.pending.Len() > objectBytesMax {
		return 0, errLongObject
	}
	n, err := in.text.Read(p[:min(len(p), 1<<20)])
	in.pending.Write(p[:n])
	return n, err
}

// lineAt returns the line of an offset. The offsets of its calls must not decrease.
func (in *input) lineAt(offset int64) int64 {
	passed := in.pending.Next(int(max(offset-in.asked, 0)))
	in.line += int64(bytes.Count(passed, []byte("\n")))
	in.asked += int64(len(passed))
	return in.line
}

// atConflictMarker reports whether the text at the last offset of lineAt begins like a conflict marker of git.
func (in *input) atConflictMarker() bool {
	return bytes.HasPrefix(in.pending.Bytes(), []byte("<<")) || bytes.HasPrefix(in.pending.Bytes(), []byte("=="))
}

// hasReplacement reports whether the text between the last offset of lineAt and end has a U+FFFD that is not escaped.
func (in *input) hasReplacement(end int64) bool {
	return bytes.Contains(in.pending.Bytes()[:end-in.asked], []byte("\ufffd"))
}
