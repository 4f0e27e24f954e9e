package lua

import "fmt"

// Compile compiles a chunk in time proportional to its size. chunkName begins the position in
// errors. Any error is a SyntaxError.
func Compile(source, chunkName string) (proto *Proto, err error) {
	defer func() {
		switch caught := recover().(type) {
		case nil:
		case SyntaxError:
			proto, err = nil, caught
		default:
			panic(caught)
		}
	}()
	proto = &Proto{chunkName: chunkName, varargs: varargsUsed}
	p := &parser{
		chunkName: chunkName, source: source, line: 1,
		function: &functionScope{proto: proto},
		visible:  map[string]*variable{},
		labelled: hasLabel(source),
	}
	p.advance()
	proto.body = p.block()
	p.checkGotos()
	proto.height, proto.tokens = p.height, p.allTokens
	p.expect(kindEOF)
	return proto, nil
}

// syntaxLevelsMax limits the nesting of blocks and expressions, as in Redis.
const syntaxLevelsMax = 200

// tokensPerStep converts the size of a statement to its cost, so that a step is about one operation.
const tokensPerStep = 4

// parser builds the tree of nodes by recursive descent. It panics with a SyntaxError.
type parser struct {
	lexer
	token        token
	ahead        token // the next token if it has been scanned, or else zero
	previousLine int   // of the last consumed token

	function *functionScope
	visible  map[string]*variable
	labelled bool // the chunk has a label

	levels    int // of nesting at the current token
	height    int // of the tallest node so far in the innermost block or expression
	tokens    int // consumed for the current statement, outside its blocks
	allTokens int
}

func (p *parser) advance() {
	p.previousLine = p.line
	p.token = p.peek()
	p.ahead = token{}
	p.tokens++
	p.allTokens++
}

// accept consumes the current token if it has the given kind.
func (p *parser) accept(kind string) bool {
	if p.token.kind != kind {
		return false
	}
	p.advance()
	return true
}

func (p *parser) fail(message string) { p.failNear(message, p.token.text) }

func (p *parser) expect(kind string) {
	if !p.accept(kind) {
		p.fail("'" + kind + "' expected")
	}
}

// expectClosing consumes the token that closes the construct that began with opening.
func (p *parser) expectClosing(kind string, opening token) {
	if p.token.kind != kind && opening.line != p.line {
		p.fail(fmt.Sprintf("'%s' expected (to close '%s' at line %d)", kind, opening.kind, opening.line))
	}
	p.expect(kind)
}

func (p *parser) name() string {
	name := p.token.text
	p.expect(kindName)
	return name
}

// names parses the rest of a list of names.
func (p *parser) names(first string) []string {
	names := []string{first}
	for p.accept(",") {
		names = append(names, p.name())
	}
	return names
}

// descend starts a nested block or expression. The caller passes the result to ascend.
func (p *parser) descend() (siblingHeight int) {
	p.levels++
	if p.levels >= syntaxLevelsMax {
		panic(SyntaxError(fmt.Sprintf("%s:%d: chunk has too many syntax levels", p.chunkName, p.line)))
	}
	siblingHeight, p.height = p.height, 0
	return siblingHeight
}

func (p *parser) ascend(siblingHeight int) {
	p.levels--
	p.height = max(siblingHeight, p.height+1)
}

func (p *parser) atBlockEnd() bool {
	switch p.token.kind {
	case "else", "elseif", "end", "until", kindEOF:
		return true
	}
	return false
}

// block parses statements in a new scope.
func (p *parser) block() block {
	outer := len(p.function.locals)
	b := p.statements()
	p.closeScope(outer)
	return b
}

// statements parses a block and leaves its variables in scope.
func (p *parser) statements() block {
	siblingHeight, outerTokens := p.descend(), p.tokens
	var b block
	labels := blockLabels{firstGoto: len(p.function.gotos), locals: len(p.function.locals)}
	for last := false; !last && !p.atBlockEnd(); {
		if p.token.kind == kindLabel {
			p.addLabel(&labels, len(b))
			p.accept(";")
			continue
		}
		last = p.token.kind == "return" || p.token.kind == "break"
		p.tokens = 0
		b = append(b, p.meteredStatement())
		p.accept(";")
	}
	b = p.bindGotos(&labels, b)
	p.tokens = outerTokens
	p.height++ // The statement is a node between the block and its expressions.
	p.ascend(siblingHeight)
	return b
}

func (p *parser) meteredStatement() meteredStmt {
	f := p.function
	outerPeak := f.peak
	f.peak = len(f.locals)
	s := meteredStmt{stmt: p.statement()}
	s.steps, s.endedFrom, s.endedTo = p.steps(), uint8(len(f.locals)), uint8(f.peak)
	f.peak = max(f.peak, outerPeak)
	return s
}

// steps returns the cost of the current statement, without its blocks.
func (p *parser) steps() int { return 1 + p.tokens/tokensPerStep }

func (p *parser) statement() stmt {
	opening := p.token
	switch {
	case p.accept("if"):
		return p.ifStatement(opening)
	case p.accept("while"):
		condition := p.expression()
		body := p.loopBody(opening)
		return &whileStmt{condition: condition, body: body, steps: p.steps()}
	case p.accept("do"):
		b := p.block()
		p.expectClosing("end", opening)
		return b
	case p.accept("for"):
		return p.forStatement(opening)
	case p.accept("repeat"):
		return p.repeatStatement(opening)
	case p.accept("function"):
		return p.functionStatement(opening)
	case p.accept("local"):
		return p.localStatement()
	case p.accept("return"):
		return p.returnStatement()
	case p.accept("break"):
		if p.function.loops == 0 {
			p.fail("no loop to break")
		}
		return breakStmt{}
	}
	if s, ok := p.acceptGoto(); ok {
		return s
	}
	return p.callOrAssignment()
}

func (p *parser) ifStatement(opening token) stmt {
	s := &ifStmt{}
	for more := true; more; more = p.accept("elseif") {
		condition := p.expression()
		p.expect("then")
		s.branches = append(s.branches, branch{condition, p.block()})
	}
	if p.accept("else") {
		s.otherwise = p.block()
	}
	p.expectClosing("end", opening)
	return s
}

// loopBody parses "do block end", with the given variables in scope.
func (p *parser) loopBody(opening token, variables ...string) block {
	p.expect("do")
	outer := len(p.function.locals)
	for _, name := range variables {
		p.declare(name)
	}
	p.function.loops++
	body := p.statements()
	p.function.loops--
	p.closeScope(outer)
	p.expectClosing("end", opening)
	return body
}

func (p *parser) forStatement(opening token) stmt {
	first := p.name()
	slot := len(p.function.locals)
	if p.accept("=") {
		s := &numericForStmt{slot: slot, step: &constantExpr{Number(1)}}
		s.start = p.expression()
		p.expect(",")
		s.limit = p.expression()
		if p.accept(",") {
			s.step = p.expression()
		}
		s.line = p.token.line
		s.body = p.loopBody(opening, first)
		return s
	}
	if p.token.kind != "," && p.token.kind != "in" {
		p.fail("'=' or 'in' expected")
	}
	names := p.names(first)
	p.expect("in")
	s := &genericForStmt{slot: slot, variables: len(names), line: p.token.line}
	s.values = p.expressions()
	s.body = p.loopBody(opening, names...)
	return s
}

func (p *parser) repeatStatement(opening token) stmt {
	outer := len(p.function.locals)
	p.function.loops++
	body := p.statements()
	p.function.loops--
	p.expectClosing("until", opening)
	condition := p.expression()
	p.closeScope(outer)
	return &repeatStmt{body: body, condition: condition, steps: p.steps()}
}

func (p *parser) functionStatement(opening token) stmt {
	target := p.resolve(p.name())
	method := false
	for !method && (p.token.kind == "." || p.token.kind == ":") {
		method = p.token.kind == ":"
		p.advance()
		target = p.field(target)
		p.height++
	}
	return &assignStmt{target: target, value: p.functionBody(opening.line, method), line: opening.line}
}

func (p *parser) localStatement() stmt {
	if p.accept("function") {
		slot := p.declare(p.name())
		return &localFunctionStmt{slot: slot, function: p.functionBody(p.line, false)}
	}
	names := p.names(p.name())
	s := &localStmt{slot: len(p.function.locals), variables: len(names)}
	if p.accept("=") {
		s.values = p.expressions()
	}
	for _, name := range names {
		p.declare(name)
	}
	return s
}

func (p *parser) returnStatement() stmt {
	if p.atBlockEnd() || p.token.kind == ";" {
		return &returnStmt{}
	}
	values := p.expressions()
	if call, ok := values.last.(*callExpr); ok && len(values.fixed) == 0 {
		return &tailCallStmt{call}
	}
	return &returnStmt{values}
}

func (p *parser) callOrAssignment() stmt {
	e := p.suffixed()
	if call, ok := e.(*callExpr); ok {
		return &callStmt{call}
	}
	targets := []assignable{p.target(e)}
	for p.accept(",") {
		p.checkLimit(p.function, len(targets), syntaxLevelsMax, "variables in assignment")
		targets = append(targets, p.target(p.suffixed()))
	}
	p.expect("=")
	values := p.expressions()
	if only := values.only(); only != nil && len(targets) == 1 {
		return &assignStmt{target: targets[0], value: only, line: p.previousLine}
	}
	return newMultiAssign(targets, values, p.previousLine)
}

func (p *parser) target(e expr) assignable {
	target, ok := e.(assignable)
	if !ok {
		p.fail("syntax error")
	}
	return target
}

// functionBody parses the parameters and the block of a function that is defined on line.
func (p *parser) functionBody(line int, method bool) *functionExpr {
	proto := &Proto{chunkName: p.chunkName}
	p.function = &functionScope{proto: proto, outer: p.function, line: line}
	p.expect("(")
	if method {
		p.declare("self")
	}
	for more := p.token.kind != ")"; more; more = proto.varargs == varargsNone && p.accept(",") {
		switch {
		case p.token.kind == kindName:
			p.declare(p.name())
		case p.accept("..."):
			proto.varargs = varargsIgnored
		default:
			p.fail("<name> or '...' expected")
		}
	}
	proto.params = len(p.function.locals)
	if proto.varargs != varargsNone {
		p.declare("arg")
	}
	p.expect(")")
	outerHeight := p.height
	p.height = 0
	proto.body = p.statements()
	p.checkGotos()
	proto.height, p.height = p.height, outerHeight
	p.expectClosing("end", token{kind: "function", line: line})
	p.closeScope(0)
	p.function = p.function.outer
	return &functionExpr{proto}
}
