// Package glob matches byte strings against patterns as Redis does.
package glob

import "strings"

// stepsMax limits the worst-case steps of greedy. Larger inputs, which are rare, use a Matcher
// because its worst case is far better.
const stepsMax = 1 << 20

// Match reports whether text matches a Redis pattern, which supports *, ?, [a-z], [^a] and
// backslash escapes.
func Match(pattern, text []byte) bool {
	if len(pattern)*len(text) > stepsMax {
		return New(pattern).Match(text)
	}
	return greedy(pattern, text)
}

// Prefix returns the text with which every match of a pattern begins.
func Prefix(pattern []byte) (prefix []byte) {
	for p := 0; p < len(pattern) && !strings.ContainsRune("*?[", rune(pattern[p])); {
		p, _ = element(pattern, p, 0)
		prefix = append(prefix, pattern[p-1])
	}
	return prefix
}

// greedy backtracks only to the last star. It does not recurse, and its time is bounded by the
// product of the lengths.
func greedy(pattern, text []byte) bool {
	p, t := 0, 0
	star, resume := -1, 0
	for t < len(text) {
		if p < len(pattern) && pattern[p] == '*' {
			star, resume = p, t
			p++
			continue
		}
		if next, ok := element(pattern, p, text[t]); ok {
			p, t = next, t+1
			continue
		}
		if star < 0 {
			return false
		}
		resume++
		p, t = star+1, resume
	}
	for p < len(pattern) && pattern[p] == '*' {
		p++
	}
	return p == len(pattern)
}

// Matcher matches many or long texts against one pattern. It simulates the pattern's NFA with bit
// sets, 64 elements per step, and evaluates each element at most once per byte value, so no pattern
// makes it slow. It is not safe for concurrent use.
//
// Bit i of a set stands for element i, not counting stars. The bit after the last element stands
// for the end of the pattern.
type Matcher struct {
	pattern []byte
	starts  []int    // offset of each element
	stars   []uint64 // elements that follow a star
	at      []uint64 // active states
	known   [256]bool
	matches []uint64 // for each known byte, the elements that match it
}

// New returns a Matcher, which retains pattern.
func New(pattern []byte) *Matcher {
	m := &Matcher{pattern: pattern, stars: make([]uint64, len(pattern)/64+1)}
	for p := 0; p < len(pattern); {
		if pattern[p] == '*' {
			m.stars[len(m.starts)/64] |= 1 << (len(m.starts) % 64)
			p++
			continue
		}
		m.starts = append(m.starts, p)
		p, _ = element(pattern, p, 0)
	}
	words := len(m.starts)/64 + 1
	m.at, m.matches = make([]uint64, words), make([]uint64, 256*words)
	return m
}

// Match reports whether text matches the pattern.
func (m *Matcher) Match(text []byte) bool {
	clear(m.at)
	m.at[0] = 1
	for _, c := range text {
		takes, carry, some := m.matching(c), uint64(0), uint64(0)
		for i, now := range m.at {
			next := now & takes[i]
			m.at[i] = now&m.stars[i] | next<<1 | carry
			carry = next >> 63
			some |= m.at[i]
		}
		if some == 0 {
			return false
		}
	}
	end := len(m.starts)
	return m.at[end/64]>>(end%64)&1 == 1
}

// matching returns the set of elements that match c.
func (m *Matcher) matching(c byte) []uint64 {
	words := len(m.at)
	takes := m.matches[int(c)*words : (int(c)+1)*words]
	if !m.known[c] {
		m.known[c] = true
		for i, p := range m.starts {
			if _, ok := element(m.pattern, p, c); ok {
				takes[i/64] |= 1 << (i % 64)
			}
		}
	}
	return takes
}

// element matches one byte against the element of the pattern at p, and returns where the next element begins.
func element(pattern []byte, p int, c byte) (next int, ok bool) {
	if p >= len(pattern) {
		return p, false
	}
	switch pattern[p] {
	case '?':
		return p + 1, true
	case '[':
		return class(pattern, p+1, c)
	case '\\':
		if p+1 < len(pattern) {
			p++
		}
	}
	return p + 1, pattern[p] == c
}

// class matches a byte against the class that begins at p. A class that is not closed ends with the pattern.
func class(pattern []byte, p int, c byte) (next int, ok bool) {
	not := p < len(pattern) && pattern[p] == '^'
	if not {
		p++
	}
	hit := false
	for ; p < len(pattern) && pattern[p] != ']'; p++ {
		switch {
		case pattern[p] == '\\' && p+1 < len(pattern):
			p++
			hit = hit || pattern[p] == c
		case p+2 < len(pattern) && pattern[p+1] == '-':
			lo, hi := min(pattern[p], pattern[p+2]), max(pattern[p], pattern[p+2])
			hit = hit || lo <= c && c <= hi
			p += 2
		default:
			hit = hit || pattern[p] == c
		}
	}
	if p < len(pattern) {
		p++
	}
	return p, hit != not
}

var quoter = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`)

// Quote returns the pattern that matches only a text.
func Quote(text string) string { return quoter.Replace(text) }
