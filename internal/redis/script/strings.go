package script

import (
	"slices"
	"strings"

	"kahuna/internal/redis/script/lua"
)

func stringFunctions(patterns patternCache) map[string]lua.Native {
	return map[string]lua.Native{
		"byte": stringByte, "char": stringChar, "dump": stringDump, "format": stringFormat, "len": stringLen, "rep": stringRep,
		"sub": stringSub, "reverse": editBytes(slices.Reverse), "lower": changeCase('A', 'Z'), "upper": changeCase('a', 'z'),
		"find": patterns.find, "match": patterns.match, "gmatch": patterns.gmatch, "gfind": patterns.gmatch, "gsub": patterns.gsub,
	}
}

func stringDump(th *lua.Thread) int {
	th.Errorf("unable to dump given function")
	return 0
}

func stringLen(th *lua.Thread) int { return push(th, lua.Number(len(checkString(th, 1)))) }

// checkPosition returns argument i as a position in s, counted from 1. A negative argument counts
// from the end. The result is at least 0, and may lie beyond the end.
func checkPosition(th *lua.Thread, i int, s string) int {
	position := int(integer(checkNumber(th, i)))
	if position < 0 {
		position += len(s) + 1
	}
	return max(position, 0)
}

func optPosition(th *lua.Thread, i int, s string, or int) int {
	if th.Arg(i) == nil {
		return or
	}
	return checkPosition(th, i, s)
}

// substring returns the bytes of s from the position first to the position last.
func substring(s string, first, last int) string {
	first, last = max(first, 1), min(last, len(s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

func stringSub(th *lua.Thread) int {
	s := checkString(th, 1)
	return push(th, th.Substring(s, substring(s, checkPosition(th, 2, s), optPosition(th, 3, s, len(s)))))
}

func stringByte(th *lua.Thread) int {
	s := checkString(th, 1)
	first := optPosition(th, 2, s, 1)
	s = substring(s, first, optPosition(th, 3, s, first))
	if s != "" && th.Top()+len(s) > resultsMax {
		th.Errorf("stack overflow (string slice too long)")
	}
	th.Step(len(s))
	for _, c := range []byte(s) {
		th.Push(lua.Number(c))
	}
	return len(s)
}

func stringChar(th *lua.Thread) int {
	th.Charge(th.Top() + lua.StringBytes)
	b := make([]byte, th.Top())
	for i := range b {
		c := checkInt(th, i+1)
		if c != int(byte(c)) {
			th.ArgError(i+1, "invalid value")
		}
		b[i] = byte(c)
	}
	return pushString(th, string(b))
}

// editBytes returns a function that applies edit to a copy of its argument.
func editBytes(edit func([]byte)) lua.Native {
	return func(th *lua.Thread) int {
		s := checkString(th, 1)
		th.Charge(len(s) + lua.StringBytes)
		th.Step(len(s) / 16)
		b := []byte(s)
		edit(b)
		return pushString(th, string(b))
	}
}

// changeCase returns a function that changes the case of the ASCII letters from first to last.
func changeCase(first, last byte) lua.Native {
	return editBytes(func(b []byte) {
		for i, c := range b {
			if first <= c && c <= last {
				b[i] ^= 'a' - 'A'
			}
		}
	})
}

func stringRep(th *lua.Thread) int {
	s, n := checkString(th, 1), max(checkInt(th, 2), 0)
	th.Charge(len(s)*n + lua.StringBytes)
	th.Step(len(s) * n / 64)
	return pushString(th, strings.Repeat(s, n))
}

// searchArguments returns the subject, the pattern and the start offset of find and match.
func searchArguments(th *lua.Thread) (subject, source string, from int) {
	subject, source = checkString(th, 1), checkString(th, 2)
	th.Step(len(source) / 16)
	return subject, source, min(max(optPosition(th, 3, subject, 1)-1, 0), len(subject))
}

func (c patternCache) find(th *lua.Thread) int {
	subject, source, from := searchArguments(th)
	if lua.Truth(th.Arg(4)) || !strings.ContainsAny(lua.CString(source), "^$*+?.([%-") {
		at := strings.Index(subject[from:], source)
		if at < 0 {
			th.Step((len(subject) - from) / 64)
			return push(th, nil)
		}
		th.Step(at / 64)
		return push(th, lua.Number(from+at+1), lua.Number(from+at+len(source)))
	}
	m := c.newMatcher(th, subject, source)
	if !m.search(from) {
		return push(th, nil)
	}
	push(th, lua.Number(m.start+1), lua.Number(m.end))
	return 2 + m.pushCaptures(len(m.captures))
}

func (c patternCache) match(th *lua.Thread) int {
	subject, source, from := searchArguments(th)
	m := c.newMatcher(th, subject, source)
	if !m.search(from) {
		return push(th, nil)
	}
	return m.pushResults()
}

func (c patternCache) gmatch(th *lua.Thread) int {
	subject, source := checkString(th, 1), checkString(th, 2)
	if strings.HasPrefix(source, "^") {
		source = "%" + source // In Lua 5.1, the pattern of gmatch has no anchor.
	}
	m := c.newMatcher(th, subject, source)
	m.th = nil
	from := 0
	return push(th, lua.NewClosure(th, func(th *lua.Thread) int {
		m.th = th
		defer func() { m.th = nil }() // The iterator must not keep a coroutine alive.
		if !m.search(from) {
			return 0
		}
		from = m.resumeAt()
		return m.pushResults()
	}, lua.String(subject), m.size()))
}

func (c patternCache) gsub(th *lua.Thread) int {
	subject, source := checkString(th, 1), checkString(th, 2)
	limit := optInt(th, 4, len(subject)+1)
	replacement := th.Arg(3)
	switch replacement.(type) {
	case lua.String, lua.Number, lua.Numeral, lua.Big, *lua.Table, *lua.Function:
	default:
		th.ArgError(3, "string/function/table expected")
	}
	m := c.newMatcher(th, subject, source)
	if m.pattern.anchored {
		limit = min(limit, 1)
	}
	b := buffer{th: th}
	count, copied, patternBytes := 0, 0, th.Held()
	for from := 0; count < limit && m.search(from); from = m.resumeAt() {
		b.add(subject[copied:m.start])
		addReplacement(&b, m, replacement)
		th.Release(th.Held() - patternBytes - b.charged) // The captures are garbage.
		count, copied = count+1, m.end
	}
	b.add(subject[copied:])
	return push(th, b.value(), lua.Number(count))
}

// addReplacement adds what gsub substitutes for the current match.
func addReplacement(b *buffer, m *matcher, replacement lua.Value) {
	var v lua.Value
	switch replacement.(type) {
	case *lua.Table:
		v = lua.Index(m.th, replacement, m.capture(0))
	case *lua.Function:
		m.th.Push(replacement)
		v = m.th.Call(m.pushResults())
	default:
		template, _ := m.th.ToString(replacement)
		addTemplate(b, m, template)
		return
	}
	s, ok := m.th.ToString(v)
	switch {
	case !lua.Truth(v):
		s = m.subject[m.start:m.end]
	case !ok:
		m.th.Errorf("invalid replacement value (a %s)", lua.TypeName(v))
	}
	b.add(s)
}

// addTemplate adds a replacement string, in which %0 is the match and %1 to %9 are captures.
func addTemplate(b *buffer, m *matcher, template string) {
	for {
		plain, rest, found := strings.Cut(template, "%")
		b.add(plain)
		if !found {
			return
		}
		if rest == "" {
			b.add("\x00")
			return
		}
		m.th.Step(1)
		s := rest[:1]
		switch {
		case s == "0":
			s = m.subject[m.start:m.end]
		case isDigit(s[0]):
			s, _ = m.th.ToString(m.capture(int(s[0] - '1')))
		}
		b.add(s)
		template = rest[1:]
	}
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// cutDigits splits s after its leading digits.
func cutDigits(s string) (digits, rest string) {
	rest = strings.TrimLeft(s, "0123456789")
	return s[:len(s)-len(rest)], rest
}
