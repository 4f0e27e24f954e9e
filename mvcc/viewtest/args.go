package viewtest

import (
	"fmt"
	"strconv"
)

// Args parses the words of a script command. It panics on a missing or malformed word, which is a
// bug in the script.
type Args struct{ words []string }

// NewArgs returns a parser for the words after the command name.
func NewArgs(words []string) *Args { return &Args{words} }

// Word returns the next word.
func (a *Args) Word() string {
	if len(a.words) == 0 {
		panic("viewtest: a word is missing in a script")
	}
	w := a.words[0]
	a.words = a.words[1:]
	return w
}

// Bytes returns the next word as bytes.
func (a *Args) Bytes() []byte { return []byte(a.Word()) }

// Int returns the next word as a number.
func (a *Args) Int() int64 {
	n, err := strconv.ParseInt(a.Word(), 10, 64)
	if err != nil {
		panic(fmt.Sprintf("viewtest: %v", err))
	}
	return n
}

// Is consumes the next word if it equals w, and reports whether it did.
func (a *Args) Is(w string) bool {
	if len(a.words) == 0 || a.words[0] != w {
		return false
	}
	a.words = a.words[1:]
	return true
}

// End checks that no word is left.
func (a *Args) End() {
	if len(a.words) > 0 {
		panic(fmt.Sprintf("viewtest: %q is left over in a script", a.words))
	}
}

// More reports whether a word is left.
func (a *Args) More() bool { return len(a.words) > 0 }
