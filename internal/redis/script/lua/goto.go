package lua

import (
	"regexp"
	"slices"
	"strings"
)

// Labels and goto are those of Lua 5.2. Redis rejects them.
// goto is not reserved, so every script that Redis accepts keeps its meaning.

var labelPattern = regexp.MustCompile(`^::\s*([A-Za-z_]\w*)\s*::`)

// label scans a label if one follows. Its text is its name.
func (l *lexer) label() (t token, ok bool) {
	match := labelPattern.FindStringSubmatch(l.rest())
	if match == nil {
		return t, false
	}
	l.offset += len(match[0])
	l.line += strings.Count(match[0], "\n")
	return token{kind: kindLabel, text: match[1]}, true
}

// hasLabel reports whether a source has a label among its tokens, before any that is invalid.
func hasLabel(source string) (found bool) {
	if !strings.Contains(source, "::") {
		return false
	}
	defer func() { _ = recover() }() // The parser reports the error.
	l := lexer{source: source}
	for t := l.scan(); t.kind != kindEOF; t = l.scan() {
		if t.kind == kindLabel {
			return true
		}
	}
	return false
}

// place is the position of a label or a goto.
type place struct {
	name   string
	index  int // of the statement that follows a label
	locals int // the number of local variables in scope
}

type gotoStmt struct{ label string }

func (s *gotoStmt) run(t *Thread) flow {
	t.label = s.label
	return flowGoto
}

// labelledBlock is a block with labels.
type labelledBlock struct {
	body   block
	labels map[string]place
}

func (b *labelledBlock) run(t *Thread) flow {
	f := b.body.run(t)
	for f == flowGoto {
		target, ok := b.labels[t.label]
		if !ok {
			break
		}
		f = b.body[target.index:].run(t)
	}
	return f
}

// acceptGoto parses a goto statement if one follows.
func (p *parser) acceptGoto() (s stmt, ok bool) {
	if !p.labelled || p.token.kind != kindName || p.token.text != "goto" || p.peek().kind != kindName {
		return nil, false
	}
	p.advance()
	name := p.name()
	p.function.gotos = append(p.function.gotos, place{name: name, locals: len(p.function.locals)})
	return &gotoStmt{name}, true
}

// blockLabels is what the parser knows about the labels of the current block.
type blockLabels struct {
	labels    map[string]place
	firstGoto int // the index of the block's first goto in functionScope.gotos
	locals    int // in scope at the start of the block
}

// addLabel parses a label before the statement at index.
func (p *parser) addLabel(l *blockLabels, index int) {
	name := p.token.text
	if _, ok := l.labels[name]; ok {
		p.fail("label already defined")
	}
	if l.labels == nil {
		l.labels = map[string]place{}
	}
	l.labels[name] = place{name, index, len(p.function.locals)}
	p.advance()
}

// bindGotos ends a block. The gotos that have no label in it are left to the enclosing blocks.
func (p *parser) bindGotos(l *blockLabels, b block) block {
	f := p.function
	left := slices.DeleteFunc(f.gotos[l.firstGoto:], func(from place) bool {
		to, ok := l.labels[from.name]
		if ok && to.locals > from.locals && (to.index < len(b) || p.token.kind == "until") {
			p.failNear("goto jumps into the scope of a local variable", from.name)
		}
		return ok
	})
	for i := range left {
		left[i].locals = l.locals
	}
	f.gotos = f.gotos[:l.firstGoto+len(left)]
	if l.labels == nil {
		return b
	}
	p.height++
	return block{{stmt: &labelledBlock{b, l.labels}}}
}

// checkGotos ends a function.
func (p *parser) checkGotos() {
	if left := p.function.gotos; len(left) > 0 {
		p.failNear("no visible label for goto", left[0].name)
	}
}
