package lua

import (
	"fmt"
	"slices"
)

// Limits of one function, as in Redis.
const (
	localsMax   = 200
	upvaluesMax = 60
)

// Proto is a compiled function. It is immutable and safe for concurrent use.
type Proto struct {
	chunkName string
	body      block
	params    int
	slots     int // stack slots for parameters and local variables
	height    int // of the tree of nodes, which bounds the Go stack that one call needs
	varargs   varargsMode
	captures  []capture // one for each upvalue
	tokens    int       // in the source; set only for a chunk
}

// Size estimates the memory of a chunk in bytes.
func (p *Proto) Size() int { return 48 * p.tokens }

// varargsMode says what a function does with surplus arguments.
type varargsMode uint8

const (
	varargsNone    varargsMode = iota // It drops them.
	varargsIgnored                    // It declares "..." but does not read them.
	varargsTable                      // It reads them from the implicit variable arg, as in Lua 5.0.
	varargsUsed                       // It reads them with "...", and arg is nil.
)

// capture says where a new closure finds an upvalue in the function that creates it.
type capture struct {
	fromLocal bool
	index     int // a stack slot if fromLocal, or else an upvalue
}

// variable is a local variable during parsing.
type variable struct {
	name     string
	slot     int
	owner    *functionScope
	shadowed *variable // the variable of the same name that this one hides
}

// functionScope is a function during parsing.
type functionScope struct {
	proto    *Proto
	outer    *functionScope
	line     int // of the definition; 0 for a chunk
	locals   []*variable
	peak     int // the most local variables in scope during the current statement
	upvalues []*variable
	loops    int     // number of enclosing loops
	gotos    []place // those whose labels have not been found
}

// declare brings a new local variable into scope and returns its slot.
func (p *parser) declare(name string) int {
	f := p.function
	p.checkLimit(f, len(f.locals), localsMax, "local variables")
	v := &variable{name: name, slot: len(f.locals), owner: f, shadowed: p.visible[name]}
	p.visible[name] = v
	f.locals = append(f.locals, v)
	f.peak = max(f.peak, len(f.locals))
	f.proto.slots = max(f.proto.slots, len(f.locals))
	return v.slot
}

// closeScope ends the scope of all but the first n local variables.
func (p *parser) closeScope(n int) {
	f := p.function
	for _, v := range slices.Backward(f.locals[n:]) {
		p.visible[v.name] = v.shadowed
	}
	f.locals = f.locals[:n]
}

// resolve returns the expression for a name.
func (p *parser) resolve(name string) assignable {
	v := p.visible[name]
	if v == nil {
		return &globalExpr{name: String(name), line: p.previousLine}
	}
	proto := v.owner.proto
	if proto.varargs == varargsIgnored && name == "arg" && v.slot == proto.params {
		proto.varargs = varargsTable
	}
	if v.owner == p.function {
		return &localExpr{name: name, slot: v.slot}
	}
	return &upvalueExpr{name: name, index: p.upvalue(p.function, v)}
}

// upvalue returns the index of v among the upvalues of f, and adds it if necessary.
func (p *parser) upvalue(f *functionScope, v *variable) int {
	if i := slices.Index(f.upvalues, v); i >= 0 {
		return i
	}
	from := capture{fromLocal: true, index: v.slot}
	if v.owner != f.outer {
		from = capture{index: p.upvalue(f.outer, v)}
	}
	p.checkLimit(f, len(f.upvalues), upvaluesMax, "upvalues")
	f.upvalues = append(f.upvalues, v)
	f.proto.captures = append(f.proto.captures, from)
	return len(f.upvalues) - 1
}

func (p *parser) checkLimit(f *functionScope, used, limit int, what string) {
	if used < limit {
		return
	}
	where := "main function"
	if f.line > 0 {
		where = fmt.Sprintf("function at line %d", f.line)
	}
	panic(SyntaxError(fmt.Sprintf("%s:%d: %s has more than %d %s", p.chunkName, p.line, where, limit, what)))
}
