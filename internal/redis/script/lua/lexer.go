package lua

import (
	"fmt"
	"strconv"
	"strings"
)

// The kinds of token that carry a value. The kind of a keyword or a symbol is its text.
const (
	kindName   = "<name>"
	kindNumber = "<number>"
	kindString = "<string>"
	kindLabel  = "<label>"
	kindEOF    = "<eof>"
)

type token struct {
	kind  string
	text  string // as errors show it
	value Value  // of a number or a string
	line  int    // on which the token ends
}

// SyntaxError reports invalid source. Its text begins with the position.
type SyntaxError string

func (e SyntaxError) Error() string { return string(e) }

// lexer splits source into tokens. It panics with a SyntaxError.
type lexer struct {
	chunkName string
	source    string
	offset    int
	line      int
}

// tokenShown limits the length of a token in an error.
const tokenShown = 4096

func (l *lexer) failNear(message, near string) {
	near = CString(near[:min(len(near), tokenShown)])
	panic(SyntaxError(fmt.Sprintf("%s:%d: %s near '%s'", l.chunkName, l.line, message, near)))
}

func (l *lexer) rest() string { return l.source[l.offset:] }

func (l *lexer) scan() token {
	l.skipBlanks()
	t := l.scanToken()
	t.line = l.line
	return t
}

func (l *lexer) scanToken() token {
	rest := l.rest()
	switch {
	case rest == "":
		return token{kind: kindEOF, text: kindEOF}
	case isDigit(rest[0]) || len(rest) > 1 && rest[0] == '.' && isDigit(rest[1]):
		return l.number()
	case isNameByte(rest[0]):
		return l.word()
	case rest[0] == '"' || rest[0] == '\'':
		return l.quoted()
	case strings.HasPrefix(rest, "::"):
		if t, ok := l.label(); ok {
			return t
		}
	case strings.HasPrefix(rest, "[[") || strings.HasPrefix(rest, "[="):
		opening, ok := longBracket(rest)
		if !ok {
			l.failNear("invalid long string delimiter", opening)
		}
		text := l.long(opening, "string")
		return token{kind: kindString, text: opening + text + closingBracket(opening), value: String(text)}
	}
	return l.symbol()
}

func (l *lexer) symbol() token {
	rest := l.rest()
	symbol := rest[:1]
	switch {
	case strings.HasPrefix(rest, "..."):
		symbol = rest[:3]
	case strings.HasPrefix(rest, ".."), len(rest) > 1 && rest[1] == '=' && strings.Contains("=~<>", symbol):
		symbol = rest[:2]
	}
	l.offset += len(symbol)
	if symbol[0] < ' ' || symbol[0] == 0x7f {
		return token{kind: symbol, text: fmt.Sprintf("char(%d)", symbol[0])}
	}
	return token{kind: symbol, text: symbol}
}

func (l *lexer) word() token {
	word := l.rest()[:span(l.rest(), isNameByte)]
	l.offset += len(word)
	switch word {
	case "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local", "nil", "not", "or",
		"repeat", "return", "then", "true", "until", "while":
		return token{kind: word, text: word}
	}
	return token{kind: kindName, text: word}
}

// number reads a numeral together with any letters that follow it, so that 3x is an error.
func (l *lexer) number() token {
	rest := l.rest()
	size := span(rest, func(c byte) bool { return isDigit(c) || c == '.' })
	if hasPrefixFold(rest[size:], "e") {
		size = len(rest) - len(trimSign(rest[size+1:]))
	}
	size += span(rest[size:], isNameByte)
	n, ok := parseNumber(rest[:size])
	if !ok {
		l.failNear("malformed number", rest[:size])
	}
	l.offset += size
	return token{kind: kindNumber, text: rest[:size], value: Number(n)}
}

// skipNewline consumes one of \n, \r, \r\n and \n\r, and reports whether there was one.
func (l *lexer) skipNewline() bool {
	rest := l.rest()
	switch {
	case rest == "" || rest[0] != '\n' && rest[0] != '\r':
		return false
	case strings.HasPrefix(rest, "\r\n") || strings.HasPrefix(rest, "\n\r"):
		l.offset += 2
	default:
		l.offset++
	}
	l.line++
	return true
}

// skipBlanks consumes white space and comments.
func (l *lexer) skipBlanks() {
	for l.offset < len(l.source) {
		switch c := l.source[l.offset]; {
		case c == ' ' || c == '\t' || c == '\v' || c == '\f':
			l.offset++
		case c == '\n' || c == '\r':
			l.skipNewline()
		case strings.HasPrefix(l.rest(), "--"):
			l.offset += 2
			l.skipComment()
		default:
			return
		}
	}
}

func (l *lexer) skipComment() {
	if opening, ok := longBracket(l.rest()); ok {
		l.long(opening, "comment")
		return
	}
	l.offset += span(l.rest(), func(c byte) bool { return c != '\n' && c != '\r' })
}

// longBracket returns the opening long bracket at the start of s, or the part of it that is there.
func longBracket(s string) (opening string, complete bool) {
	if !strings.HasPrefix(s, "[") {
		return "", false
	}
	size := 1 + span(s[1:], func(c byte) bool { return c == '=' })
	if !strings.HasPrefix(s[size:], "[") {
		return s[:size], false
	}
	return s[:size+1], true
}

func closingBracket(opening string) string { return strings.ReplaceAll(opening, "[", "]") }

// long reads a long string or comment and returns its contents.
func (l *lexer) long(opening, what string) string {
	closing := closingBracket(opening)
	l.offset += len(opening)
	l.skipNewline()
	var text []byte
	for !strings.HasPrefix(l.rest(), closing) {
		switch {
		case l.rest() == "":
			l.failNear("unfinished long "+what, kindEOF)
		case l.skipNewline():
			text = append(text, '\n')
		default:
			text = append(text, l.source[l.offset])
			l.offset++
		}
	}
	l.offset += len(closing)
	return string(text)
}

func (l *lexer) quoted() token {
	quote := l.source[l.offset]
	l.offset++
	text := append(make([]byte, 0, 64), quote)
	for {
		if l.rest() == "" {
			l.failNear("unfinished string", kindEOF)
		}
		c := l.source[l.offset]
		l.offset++
		switch c {
		case '\n', '\r':
			l.failNear("unfinished string", string(text))
		case '\\':
			text = l.appendEscape(text)
		case quote:
			whole := string(append(text, quote))
			return token{kind: kindString, text: whole, value: String(whole[1 : len(whole)-1])}
		default:
			text = append(text, c)
		}
	}
}

// appendEscape reads what follows a backslash.
func (l *lexer) appendEscape(text []byte) []byte {
	rest := l.rest()
	if rest == "" {
		return text
	}
	if l.skipNewline() {
		return append(text, '\n')
	}
	if digits := span(rest[:min(len(rest), 3)], isDigit); digits > 0 {
		code, err := strconv.ParseUint(rest[:digits], 10, 8)
		if err != nil {
			l.failNear("escape sequence too large", string(text))
		}
		l.offset += digits
		return append(text, byte(code))
	}
	l.offset++
	if i := strings.IndexByte("abfnrtv", rest[0]); i >= 0 {
		return append(text, "\a\b\f\n\r\t\v"[i])
	}
	return append(text, rest[0])
}
