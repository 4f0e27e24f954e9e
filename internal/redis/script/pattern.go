package script

import (
	"slices"
	"strings"

	"kahuna/internal/redis/script/lua"
)

// pattern is a compiled Lua pattern (section 5.4.1 of the reference manual). Patterns have no
// alternatives, so a match passes through every element once, in order.
type pattern struct {
	elements []element
	anchored bool
	captures []captureKind
	// problem is the error of the final element, if that is invalid. Lua reports it only when a
	// match gets that far.
	problem string
}

type captureKind uint8

const (
	captureUnfinished captureKind = iota // "(" without ")"
	captureText
	capturePosition // "()"
)

type element struct {
	kind elementKind
	// repeat is one of the bytes "*+-?", or 0. Only an elementByte has one.
	repeat byte
	// open and close are the delimiters of an elementBalanced.
	open, close byte
	// capture is an index into pattern.captures.
	capture uint8
	set     *byteSet
}

type elementKind uint8

const (
	elementByte         elementKind = iota // a byte from set
	elementCaptureStart                    // (
	elementCaptureEnd                      // )
	elementReference                       // %1 to %9
	elementBalanced                        // %bxy
	elementFrontier                        // %f[set]
	elementEnd                             // $
	elementInvalid
)

const capturesMax = 32

// byteSet is a bitmap of the 256 bytes.
type byteSet [4]uint64

func (s *byteSet) has(c byte) bool { return s[c/64]&(1<<(c%64)) != 0 }

func (s *byteSet) addRange(first, last byte) {
	for c := int(first); c <= int(last); c++ {
		s[c/64] |= 1 << (c % 64)
	}
}

func (s *byteSet) addSet(other *byteSet) {
	for i := range s {
		s[i] |= other[i]
	}
}

func (s *byteSet) complement() *byteSet { return &byteSet{^s[0], ^s[1], ^s[2], ^s[3]} }

var (
	anyByte = new(byteSet).complement()
	// literalSets[c] holds only c, and escapedSets[c] is the meaning of c after "%".
	literalSets, escapedSets = predefinedSets()
)

func predefinedSets() (literal, escaped [256]*byteSet) {
	for c := range literal {
		literal[c] = new(byteSet)
		literal[c].addRange(byte(c), byte(c))
	}
	escaped = literal
	// Each pair of bytes is a range.
	for class, ranges := range map[byte]string{
		'a': "azAZ", 'c': "\x00\x1f\x7f\x7f", 'd': "09", 'l': "az", 'p': "!/:@[`{~", 's': "\t\r  ", 'u': "AZ", 'w': "azAZ09",
		'x': "afAF09", 'z': "\x00\x00",
	} {
		set := new(byteSet)
		for pair := range slices.Chunk([]byte(ranges), 2) {
			set.addRange(pair[0], pair[1])
		}
		escaped[class], escaped[class-'a'+'A'] = set, set.complement()
	}
	return literal, escaped
}

// compilePattern compiles source, which ends at its first zero byte.
func compilePattern(source string) *pattern {
	c := patternCompiler{}
	c.rest, c.anchored = strings.CutPrefix(lua.CString(source), "^")
	for c.rest != "" && c.problem == "" {
		e := c.element()
		if c.problem != "" {
			e = element{kind: elementInvalid}
		}
		c.elements = append(c.elements, e)
	}
	return &c.pattern
}

type patternCompiler struct {
	pattern
	rest string
}

func (c *patternCompiler) take(prefix string) bool {
	rest, found := strings.CutPrefix(c.rest, prefix)
	c.rest = rest
	return found
}

// takeByte consumes a byte. At the end of the source, it records the given problem.
func (c *patternCompiler) takeByte(problem string) byte {
	if c.rest == "" {
		c.problem = problem
		return 0
	}
	b := c.rest[0]
	c.rest = c.rest[1:]
	return b
}

func (c *patternCompiler) element() element {
	switch {
	case c.rest == "$":
		c.rest = ""
		return element{kind: elementEnd}
	case c.take("()"):
		return c.startCapture(capturePosition)
	case c.take("("):
		return c.startCapture(captureUnfinished)
	case c.take(")"):
		return c.endCapture()
	case c.take("%b"):
		const problem = "unbalanced pattern"
		return element{kind: elementBalanced, open: c.takeByte(problem), close: c.takeByte(problem)}
	case c.take("%f["):
		return element{kind: elementFrontier, set: c.bracketSet()}
	case c.take("%f"):
		c.problem = "missing '[' after '%f' in pattern"
		return element{}
	case len(c.rest) > 1 && c.rest[0] == '%' && isDigit(c.rest[1]):
		return c.reference()
	}
	e := element{kind: elementByte, set: c.set()}
	if c.rest != "" && strings.IndexByte("*+-?", c.rest[0]) >= 0 {
		e.repeat = c.takeByte("")
	}
	return e
}

func (c *patternCompiler) startCapture(kind captureKind) element {
	if len(c.captures) == capturesMax {
		c.problem = "too many captures"
	}
	c.captures = append(c.captures, kind)
	return element{kind: elementCaptureStart, capture: uint8(len(c.captures) - 1)}
}

func (c *patternCompiler) endCapture() element {
	for i, kind := range slices.Backward(c.captures) {
		if kind == captureUnfinished {
			c.captures[i] = captureText
			return element{kind: elementCaptureEnd, capture: uint8(i)}
		}
	}
	c.problem = "invalid pattern capture"
	return element{}
}

func (c *patternCompiler) reference() element {
	i := c.rest[1] - '1'
	c.rest = c.rest[2:]
	if int(i) >= len(c.captures) || c.captures[i] == captureUnfinished {
		c.problem = "invalid capture index"
	}
	return element{kind: elementReference, capture: i}
}

func (c *patternCompiler) set() *byteSet {
	switch {
	case c.take("."):
		return anyByte
	case c.take("%"):
		return escapedSets[c.takeByte("malformed pattern (ends with '%')")]
	case c.take("["):
		return c.bracketSet()
	}
	return literalSets[c.takeByte("")]
}

// bracketSet parses a set after its "[". A "]" in the first place is a member.
func (c *patternCompiler) bracketSet() *byteSet {
	const problem = "malformed pattern (missing ']')"
	negated := c.take("^")
	whole := c.rest
	for first := true; c.problem == "" && (first || !strings.HasPrefix(c.rest, "]")); first = false {
		if c.takeByte(problem) == '%' {
			c.takeByte(problem)
		}
	}
	set := setOf(whole[:len(whole)-len(c.rest)])
	c.take("]")
	if negated {
		return set.complement()
	}
	return set
}

// setOf returns the union of the bytes, classes and ranges between the brackets of a set.
func setOf(members string) *byteSet {
	set := new(byteSet)
	for members != "" {
		size := 1
		switch {
		case members == "%": // As in [+-%%], where the range has taken the escape.
			set.addSet(literalSets[']'])
		case members[0] == '%':
			set.addSet(escapedSets[members[1]])
			size = 2
		case len(members) > 2 && members[1] == '-':
			set.addRange(members[0], members[2])
			size = 3
		default:
			set.addSet(literalSets[members[0]])
		}
		members = members[size:]
	}
	return set
}

// patternCache holds short patterns, so that a loop compiles its pattern once. Its size is bounded,
// so scripts are not charged for it.
type patternCache map[string]*pattern

const (
	cachedPatternsMax  = 32
	cachedPatternBytes = 256
	elementBytes       = 48 // charged per byte of a longer pattern
)

func (c patternCache) get(th *lua.Thread, source string) *pattern {
	th.Step(len(source) / 4)
	if len(source) > cachedPatternBytes {
		th.Charge(elementBytes * len(source))
		return compilePattern(source)
	}
	p := c[source]
	if p == nil {
		if len(c) == cachedPatternsMax {
			clear(c)
		}
		source = strings.Clone(source) // A substring would keep the whole string alive.
		p = compilePattern(source)
		c[source] = p
	}
	return p
}
