package server

import (
	"encoding/hex"

	"github.com/tidwall/redcon"
)

// encode converts arguments to RESP, so that there is only one form to decode.
func encode(args [][]byte) []byte {
	out := redcon.AppendArray(nil, len(args))
	for _, arg := range args {
		out = redcon.AppendBulk(out, arg)
	}
	return out
}

// splitLine splits an inline command into arguments with the quoting rules of Redis. Double quotes
// allow hexadecimal and C-style escapes, and single quotes allow only an escaped single quote. A
// quote may open inside a word. A closing quote must be followed by a space or the end of the line.
func splitLine(line []byte) ([][]byte, *protocolError) {
	var args [][]byte
	s := lineSplitter{line: line}
	for {
		s.spaces()
		if s.at == len(s.line) {
			return args, nil
		}
		arg, err := s.word()
		if err != nil {
			return nil, err
		}
		args = append(args, arg)
	}
}

type lineSplitter struct {
	line []byte
	at   int
}

func (s *lineSplitter) spaces() {
	for s.at < len(s.line) && isSpace(s.line[s.at]) {
		s.at++
	}
}

// word reads one argument, which begins at s.at.
func (s *lineSplitter) word() ([]byte, *protocolError) {
	arg := []byte{}
	for s.at < len(s.line) {
		c := s.line[s.at]
		s.at++
		switch c {
		case 0:
			return nil, errNul
		case ' ', '\t', '\r':
			return arg, nil
		case '"':
			return s.double(arg)
		case '\'':
			return s.single(arg)
		}
		arg = append(arg, c)
	}
	return arg, nil
}

// double reads to the closing double quote.
func (s *lineSplitter) double(arg []byte) ([]byte, *protocolError) {
	for s.at < len(s.line) {
		c := s.line[s.at]
		s.at++
		switch c {
		case 0:
			return nil, errNul
		case '"':
			return arg, s.closed()
		case '\\':
			c = s.escape()
		}
		arg = append(arg, c)
	}
	return nil, errQuotes
}

// escape reads what follows a backslash inside double quotes.
func (s *lineSplitter) escape() byte {
	if s.at == len(s.line) {
		return '\\' // The quote is never closed, which the caller reports.
	}
	rest := s.line[s.at:]
	if len(rest) >= 3 && rest[0] == 'x' {
		if b, err := hex.AppendDecode(nil, rest[1:3]); err == nil {
			s.at += 3
			return b[0]
		}
	}
	s.at++
	switch rest[0] {
	case 'n':
		return '\n'
	case 'r':
		return '\r'
	case 't':
		return '\t'
	case 'b':
		return '\b'
	case 'a':
		return '\a'
	}
	return rest[0]
}

// single reads to the closing single quote.
func (s *lineSplitter) single(arg []byte) ([]byte, *protocolError) {
	for s.at < len(s.line) {
		c := s.line[s.at]
		s.at++
		switch {
		case c == 0:
			return nil, errNul
		case c == '\'':
			return arg, s.closed()
		case c == '\\' && s.at < len(s.line) && s.line[s.at] == '\'':
			c = '\''
			s.at++
		}
		arg = append(arg, c)
	}
	return nil, errQuotes
}

// closed checks what follows a closing quote.
func (s *lineSplitter) closed() *protocolError {
	if s.at < len(s.line) && !isSpace(s.line[s.at]) {
		return errQuotes
	}
	return nil
}

func isSpace(c byte) bool { return c == ' ' || c >= '\t' && c <= '\r' }
