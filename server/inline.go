package server

import (
	"encoding/hex"
	"strings"
)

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
		case '"', '\'':
			return s.quoted(arg, c)
		}
		arg = append(arg, c)
	}
	return arg, nil
}

// quoted reads to the closing quote.
func (s *lineSplitter) quoted(arg []byte, quote byte) ([]byte, *protocolError) {
	for s.at < len(s.line) {
		c := s.line[s.at]
		s.at++
		more := s.at < len(s.line)
		switch {
		case c == 0:
			return nil, errNul
		case c == quote && more && !isSpace(s.line[s.at]):
			return nil, errQuotes
		case c == quote:
			return arg, nil
		case c == '\\' && more && (quote == '"' || s.line[s.at] == quote):
			c = s.escape()
		}
		arg = append(arg, c)
	}
	return nil, errQuotes
}

// escape reads what follows a backslash inside quotes.
func (s *lineSplitter) escape() byte {
	rest := s.line[s.at:]
	if len(rest) >= 3 && rest[0] == 'x' {
		if b, err := hex.AppendDecode(nil, rest[1:3]); err == nil {
			s.at += 3
			return b[0]
		}
	}
	s.at++
	if i := strings.IndexByte("nrtba", rest[0]); i >= 0 {
		return "\n\r\t\b\a"[i]
	}
	return rest[0]
}

func isSpace(c byte) bool { return c == ' ' || c >= '\t' && c <= '\r' }
