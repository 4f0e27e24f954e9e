package script

import (
	"strings"

	"kahuna/internal/redis/script/lua"
)

// matcher searches a subject for a pattern. It walks the elements in a loop. At a repeated element
// it takes the preferred length and records the other lengths as a choice. After a mismatch it
// continues from the latest choice. Captures need no undoing, because the walk passes their elements
// again.
type matcher struct {
	th      *lua.Thread
	pattern *pattern
	subject string

	start, end int // of the last match
	captures   []struct{ start, end int }
	choices    []choice
}

// choice is a repeated element that has further lengths to try.
type choice struct {
	element  int
	end      int // of the repetition, as last tried
	shortest int // the lowest permitted value of end
}

func (c patternCache) newMatcher(th *lua.Thread, subject, source string) *matcher {
	m := &matcher{th: th, pattern: c.get(th, source), subject: subject}
	m.captures = make([]struct{ start, end int }, len(m.pattern.captures))
	return m
}

// size returns the bytes to charge for a matcher that outlives the call that created it.
func (m *matcher) size() int { return 192 + elementBytes*len(m.pattern.elements) }

// search looks for the first match that starts at or after the offset from.
func (m *matcher) search(from int) bool {
	for m.start = from; m.start <= len(m.subject); m.start++ {
		if m.matchAtStart() {
			return true
		}
		if m.pattern.anchored {
			break
		}
	}
	return false
}

// resumeAt returns the offset from which to search for the next match.
func (m *matcher) resumeAt() int { return max(m.end, m.start+1) }

func (m *matcher) matchAtStart() bool {
	m.choices = m.choices[:0]
	m.end = m.start
	m.th.Step(1)
	for i := 0; i < len(m.pattern.elements); i++ {
		if m.advance(i) {
			continue
		}
		if !m.backtrack() {
			return false
		}
		i = m.choices[len(m.choices)-1].element
	}
	return true
}

// advance matches element i at the offset end, and moves end past it.
func (m *matcher) advance(i int) bool {
	e := &m.pattern.elements[i]
	if i > 0 {
		m.th.Step(1)
	}
	switch e.kind {
	case elementByte:
		if e.repeat == 0 {
			return m.takeByte(e.set)
		}
		return m.takeRepeated(i)
	case elementCaptureStart:
		m.captures[e.capture].start = m.end
	case elementCaptureEnd:
		m.captures[e.capture].end = m.end
	case elementReference:
		return m.takeCaptured(int(e.capture))
	case elementBalanced:
		return m.takeBalanced(e.open, e.close)
	case elementFrontier:
		return !e.set.has(m.byteAt(m.end-1)) && e.set.has(m.byteAt(m.end))
	case elementEnd:
		return m.end == len(m.subject)
	case elementInvalid:
		m.th.Errorf("%s", m.pattern.problem)
	}
	return true
}

// backtrack moves the latest choice that has another length to that length.
func (m *matcher) backtrack() bool {
	for ; len(m.choices) > 0; m.choices = m.choices[:len(m.choices)-1] {
		c := &m.choices[len(m.choices)-1]
		e := &m.pattern.elements[c.element]
		m.end = c.end
		switch {
		case e.repeat == '-' && m.takeByte(e.set):
		case e.repeat != '-' && m.end > c.shortest:
			m.end--
		default:
			continue
		}
		c.end = m.end
		return true
	}
	return false
}

// byteAt returns a byte of the subject, or 0 outside it.
func (m *matcher) byteAt(i int) byte {
	if i < 0 || i >= len(m.subject) {
		return 0
	}
	return m.subject[i]
}

func (m *matcher) takeByte(set *byteSet) bool {
	if m.end == len(m.subject) || !set.has(m.subject[m.end]) {
		return false
	}
	m.end++
	return true
}

func (m *matcher) takeRepeated(i int) bool {
	e := &m.pattern.elements[i]
	if e.repeat == '+' && !m.takeByte(e.set) {
		return false
	}
	shortest := m.end
	switch e.repeat {
	case '?':
		m.takeByte(e.set)
	case '*', '+':
		for m.takeByte(e.set) {
		}
		m.th.Step((m.end - shortest) / 8)
	}
	m.choices = append(m.choices, choice{element: i, end: m.end, shortest: shortest})
	return true
}

func (m *matcher) takeCaptured(i int) bool {
	if m.pattern.captures[i] == capturePosition {
		return false
	}
	text := m.subject[m.captures[i].start:m.captures[i].end]
	m.th.Step(len(text) / 64)
	if !strings.HasPrefix(m.subject[m.end:], text) {
		return false
	}
	m.end += len(text)
	return true
}

func (m *matcher) takeBalanced(open, close byte) bool {
	if !m.takeByte(literalSets[open]) {
		return false
	}
	from, depth := m.end, 1
	for ; depth > 0 && m.end < len(m.subject); m.end++ {
		switch m.subject[m.end] {
		case close:
			depth--
		case open:
			depth++
		}
	}
	m.th.Step((m.end - from) / 8)
	return depth == 0
}

// capture returns capture i of the last match. In a pattern without captures, the whole match is
// the first.
func (m *matcher) capture(i int) lua.Value {
	switch {
	case i == 0 && len(m.captures) == 0:
		return m.th.Substring(m.subject, m.subject[m.start:m.end])
	case i >= len(m.captures):
		m.th.Errorf("invalid capture index")
	case m.pattern.captures[i] == captureUnfinished:
		m.th.Errorf("unfinished capture")
	case m.pattern.captures[i] == capturePosition:
		return lua.Number(m.captures[i].start + 1)
	}
	return m.th.Substring(m.subject, m.subject[m.captures[i].start:m.captures[i].end])
}

// pushCaptures pushes the first n captures and returns n.
func (m *matcher) pushCaptures(n int) int {
	for i := range n {
		m.th.Push(m.capture(i))
	}
	return n
}

// pushResults pushes the captures, or the whole match if there are none, and returns their number.
func (m *matcher) pushResults() int { return m.pushCaptures(max(len(m.captures), 1)) }
