package lua

import "math"

// unaryPrecedence lies between that of the multiplicative operators and that of "^".
const unaryPrecedence = 7

// precedence returns how tightly a binary operator binds, or 0 for any other token.
func precedence(kind string) int {
	switch kind {
	case "or":
		return 1
	case "and":
		return 2
	case "<", ">", "<=", ">=", "~=", "==":
		return 3
	case "..":
		return 4
	case "+", "-":
		return 5
	case "*", "/", "%":
		return 6
	case "^":
		return 8
	}
	return 0
}

func (p *parser) expression() expr { return p.operators(1) }

func (p *parser) expressions() exprList {
	all := []expr{p.expression()}
	for p.accept(",") {
		all = append(all, p.expression())
	}
	if last, ok := all[len(all)-1].(multiExpr); ok {
		return exprList{fixed: all[:len(all)-1], last: last}
	}
	return exprList{fixed: all}
}

// operators parses an expression whose binary operators have at least the given precedence.
func (p *parser) operators(lowest int) expr {
	siblingHeight := p.descend()
	e := p.unary()
	for precedence(p.token.kind) >= lowest {
		operator := p.token.kind
		p.advance()
		rightLowest := precedence(operator) + 1
		if operator == ".." || operator == "^" {
			rightLowest-- // These associate to the right.
		}
		right := p.operators(rightLowest)
		e = newBinary(operator, e, right, p.previousLine)
		p.height++
	}
	p.ascend(siblingHeight)
	return e
}

func (p *parser) unary() expr {
	operator := p.token.kind
	if operator != "not" && operator != "-" && operator != "#" {
		return p.simple()
	}
	p.advance()
	operand := p.operators(unaryPrecedence)
	switch operator {
	case "not":
		if c, ok := operand.(*constantExpr); ok {
			return &constantExpr{Bool(!Truth(c.value))}
		}
		return &notExpr{operand}
	case "#":
		return &lengthExpr{operand, p.previousLine}
	}
	if n, ok := numeral(operand); ok {
		return &constantExpr{-n}
	}
	return &negateExpr{operand, p.previousLine}
}

func numeral(e expr) (Number, bool) {
	c, ok := e.(*constantExpr)
	if !ok {
		return 0, false
	}
	n, ok := c.value.(Number)
	return n, ok
}

// newBinary returns the node of a binary operator. It folds constants.
func newBinary(operator string, left, right expr, line int) expr {
	switch operator {
	case "and", "or":
		stopsAt := operator == "or"
		if c, ok := left.(*constantExpr); ok && Truth(c.value) != stopsAt {
			return unparenthesize(&parenExpr{right})
		}
		return &logicalExpr{left: left, right: right, stopsAt: stopsAt}
	case "..":
		if chain, ok := right.(*concatExpr); ok {
			return &concatExpr{append([]expr{left}, chain.operands...), line}
		}
		return &concatExpr{[]expr{left, right}, line}
	case "==", "~=":
		return &equalExpr{operands: newOperands(left, right, line), negated: operator == "~="}
	case "<", ">", "<=", ">=":
		return &orderExpr{operands: newOperands(left, right, line), swapped: operator[0] == '>', orEqual: len(operator) == 2}
	}
	a, leftConstant := numeral(left)
	b, rightConstant := numeral(right)
	if leftConstant && rightConstant {
		if n := calculate(operator[0], a, b); !math.IsNaN(float64(n)) && !isRoundedResult(operator[0], a, b, n) {
			return &constantExpr{n}
		}
	}
	return &arithmeticExpr{newOperands(left, right, line), operator[0]}
}

func (p *parser) simple() expr {
	opening := p.token
	switch opening.kind {
	case kindNumber, kindString, "nil":
		p.advance()
		if n, ok := opening.value.(Number); ok && isInteger(n) && isRounded(opening.text, float64(n)) {
			return &roundedExpr{nearest: n, exact: exactInteger(opening.text, float64(n))}
		}
		return &constantExpr{opening.value}
	case "true", "false":
		p.advance()
		return &constantExpr{Bool(opening.kind == "true")}
	case "...":
		if p.function.proto.varargs == varargsNone {
			p.fail("cannot use '...' outside a vararg function")
		}
		p.function.proto.varargs = varargsUsed
		p.advance()
		return varargsExpr{}
	case "{":
		return p.constructor()
	case "function":
		p.advance()
		return p.functionBody(p.line, false)
	}
	return unparenthesize(p.suffixed())
}

// unparenthesize removes parentheses unless they cut a list of values to one.
func unparenthesize(e expr) expr {
	paren, ok := e.(*parenExpr)
	if !ok {
		return e
	}
	if _, multi := paren.expr.(multiExpr); multi {
		return e
	}
	return paren.expr
}

// suffixed parses a name or an expression in parentheses, and the indexes and calls after it.
func (p *parser) suffixed() expr {
	siblingHeight := p.height
	p.height = 0
	e := p.primary()
	for {
		switch p.token.kind {
		case ".":
			p.advance()
			e = p.field(unparenthesize(e))
		case "[":
			p.advance()
			key := p.expression()
			p.expect("]")
			e = &indexExpr{newOperands(unparenthesize(e), key, p.previousLine)}
		case ":":
			p.advance()
			e = p.call(&methodExpr{p.field(unparenthesize(e))})
		case "(", "{", kindString:
			e = p.call(unparenthesize(e))
		default:
			p.height = max(p.height, siblingHeight)
			return e
		}
		p.height += 2 // A call takes two Go frames to evaluate its operands.
	}
}

func (p *parser) primary() expr {
	opening := p.token
	if opening.kind == kindName {
		return p.resolve(p.name())
	}
	if !p.accept("(") {
		p.fail("unexpected symbol")
	}
	e := p.expression()
	p.expectClosing(")", opening)
	return &parenExpr{e}
}

// field parses the name after "." or ":".
func (p *parser) field(object expr) *indexExpr {
	key := &constantExpr{String(p.name())}
	return &indexExpr{newOperands(object, key, p.previousLine)}
}

// call parses the arguments of a call.
func (p *parser) call(callee expr) expr {
	opening := p.token
	call := &callExpr{callee: callee, line: opening.line}
	switch opening.kind {
	case "{", kindString:
		call.args.fixed = []expr{p.simple()}
	case "(":
		if opening.line != p.previousLine {
			p.fail("ambiguous syntax (function call x new statement)")
		}
		p.advance()
		if p.token.kind != ")" {
			call.args = p.expressions()
		}
		p.expectClosing(")", opening)
	default:
		p.fail("function arguments expected")
	}
	return call
}

func (p *parser) constructor() expr {
	opening := p.token
	p.advance()
	e := &tableExpr{}
	for more := true; more && p.token.kind != "}"; more = p.accept(",") || p.accept(";") {
		key := p.fieldKey()
		value := p.expression()
		e.fields = append(e.fields, tableField{key: key, value: value, line: p.previousLine})
		if key != nil {
			e.keyed++
		}
	}
	p.expectClosing("}", opening)
	if n := len(e.fields); n > 0 && e.fields[n-1].key == nil {
		if last, ok := e.fields[n-1].value.(multiExpr); ok {
			e.fields, e.last = e.fields[:n-1], last
		}
	}
	return e
}

// fieldKey parses "[key] =" or "name =" in a constructor. It returns nil for a positional value.
func (p *parser) fieldKey() expr {
	var key expr
	switch {
	case p.accept("["):
		key = p.expression()
		p.expect("]")
	case p.token.kind == kindName && p.peek().kind == "=":
		key = &constantExpr{String(p.name())}
	default:
		return nil
	}
	p.expect("=")
	return key
}

// peek returns the token after the current one.
func (p *parser) peek() token {
	if p.ahead.kind == "" {
		p.ahead = p.scan()
	}
	return p.ahead
}
