// Package glob matches byte strings against patterns as Redis does.
package glob

// stepsMax bounds what greedy may take. Beyond it, which ordinary patterns and names never come to, a Matcher is far faster at worst.
const stepsMax = 1 << 20

// Match tells whether text matches a pattern of Redis: * ? [a-z] [^a] and \ to take the next byte as it is.
func Match(pattern, text []byte) bool {
	if len(pattern)*len(text) > stepsMax {
		return New(pattern).Match(text)
	}
	return greedy(pattern, text)
}

// greedy goes back only to the last star, so its time is bounded by the product of the lengths, and it does not recurse.
func greedy(pattern, text []byte) bool {
	p, t := 0, 0
	star, mark := -1, 0
	for t < len(text) {
		if p < len(pattern) && pattern[p] == '*' {
			star, mark = p, t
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
		mark++
		p, t = star+1, mark
	}
	for p < len(pattern) && pattern[p] == '*' {
		p++
	}
	return p == len(pattern)
}

// Matcher matches many texts, or long ones, with one pattern. It follows all ways to match at once, 64 elements of the pattern per step, and
// looks at each element once for each byte that there can be, so that no pattern makes it slow. It is for one goroutine.
//
// Bit i of a set stands for element i, stars not counted, and the bit behind the last one for the end of the pattern.
type Matcher struct {
	pattern []byte
	starts  []int    // of the elements
	stars   []uint64 // the elements behind a star
	at      []uint64 // the elements before which all have matched so far
	known   [256]bool
	matches []uint64 // for each byte that is known, the elements that match it
}

// New makes a Matcher, which keeps the pattern.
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

// Match is as the function Match.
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

// matching is the elements that match a byte.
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
