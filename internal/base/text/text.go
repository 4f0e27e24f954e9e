// Package text formats values for people, and makes user-supplied text safe to print in logs and
// terminals.
package text

import (
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mattn/go-isatty"
	encodings "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// IsControl reports whether r can break a line or change how a terminal shows other text.
func IsControl(r rune) bool {
	return unicode.IsControl(r) || unicode.In(r, unicode.Zl, unicode.Zp, unicode.Bidi_Control)
}

// Escape replaces control characters and invalid UTF-8 with Go escape sequences such as \n and
// \x1b. All other text is unchanged, including backslashes, so the result cannot be parsed back.
func Escape(s string) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, IsControl) {
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		if IsControl(r) || r == utf8.RuneError && size == 1 {
			quoted := strconv.QuoteToASCII(s[:size])
			b.WriteString(quoted[1 : len(quoted)-1])
		} else {
			b.WriteString(s[:size])
		}
		s = s[size:]
	}
	return b.String()
}

var credentials = regexp.MustCompile(`(?s)^(\w+://)?.*@`)

// HideCredentials replaces the user and password in an address or URL, which is everything between
// the scheme and the last @.
func HideCredentials(addr string) string { return credentials.ReplaceAllString(addr, "$1***@") }

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// DecodeFile returns the content of a text file without its byte order mark. It converts UTF-16 to
// UTF-8 if the mark announces it, and leaves all other bytes unchanged.
func DecodeFile(data []byte) []byte {
	decoded, _, _ := transform.Bytes(encodings.BOMOverride(transform.Nop), data) // No input is an error.
	return decoded
}
