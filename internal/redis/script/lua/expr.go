package lua

import "math/bits"

// expr is a node that yields one value. Evaluation leaves the top of the stack unchanged.
type expr interface {
	eval(t *Thread) Value
}

// multiExpr is a call or "...", which yields all its values at the end of a list.
type multiExpr interface {
	expr
	pushAll(t *Thread)
}

// assignable is an expression that can stand on the left of "=".
type assignable interface {
	expr
	// assign evaluates the operands of the target, then value, and stores it.
	assign(t *Thread, value expr, line int)
}

// exprList is a list of expressions.
type exprList struct {
	fixed []expr
	last  multiExpr // may be nil
}

// only returns the expression of a list that has exactly one, or else nil.
func (l *exprList) only() expr {
	switch {
	case len(l.fixed) == 1 && l.last == nil:
		return l.fixed[0]
	case len(l.fixed) == 0 && l.last != nil:
		return l.last
	}
	return nil
}

func (l *exprList) pushAll(t *Thread) {
	for _, e := range l.fixed {
		t.Push(e.eval(t))
	}
	if l.last != nil {
		l.last.pushAll(t)
	}
}

// pushExactly pushes n values, dropping values or adding nils.
func (l *exprList) pushExactly(t *Thread, n int) {
	top := t.top + n
	l.pushAll(t)
	t.setTop(top)
}

type constantExpr struct{ value Value }

func (e *constantExpr) eval(*Thread) Value { return e.value }

// parenExpr hides that its expression is a multiExpr or assignable.
type parenExpr struct{ expr }

type localExpr struct {
	name string
	slot int
}

func (e *localExpr) eval(t *Thread) Value {
	v := t.stack[t.base+e.slot]
	if c, ok := v.(*cell); ok {
		return c.value
	}
	return v
}

func (e *localExpr) assign(t *Thread, value expr, _ int) {
	v := value.eval(t)
	slot := &t.stack[t.base+e.slot]
	if c, ok := (*slot).(*cell); ok {
		slot = &c.value
	}
	*slot = v
}

type upvalueExpr struct {
	name  string
	index int
}

func (e *upvalueExpr) eval(t *Thread) Value { return t.function.upvalues[e.index].value }

func (e *upvalueExpr) assign(t *Thread, value expr, _ int) {
	v := value.eval(t)
	t.function.upvalues[e.index].value = v
}

type globalExpr struct {
	name Value
	line int
}

func (e *globalExpr) eval(t *Thread) Value {
	t.line = e.line
	return index(t, t.state.Globals, e.name, nil)
}

func (e *globalExpr) assign(t *Thread, value expr, line int) {
	v := value.eval(t)
	t.line = line
	setIndex(t, t.state.Globals, e.name, v, nil)
}

// operands are the two sides of an operator or an index.
type operands struct {
	left, right expr
	line        int
	// leftLast is set if left is a local variable. Redis reads such an operand only when it applies
	// the operator, so x + f() sees a value that f assigns to x.
	leftLast bool
}

func newOperands(left, right expr, line int) operands {
	return operands{left: left, right: right, line: line, leftLast: isLocal(left)}
}

func isLocal(e expr) bool {
	_, ok := e.(*localExpr)
	return ok
}

func (o *operands) values(t *Thread) (left, right Value) {
	if o.leftLast {
		right = o.right.eval(t)
		left = o.left.eval(t)
	} else {
		left = o.left.eval(t)
		right = evalPinning(t, o.right, left)
	}
	t.line = o.line
	return left, right
}

// evalPinning evaluates e while the caller holds another value.
func evalPinning(t *Thread, e expr, other Value) Value {
	if constant, ok := e.(*constantExpr); ok {
		return constant.value
	}
	t.Pin(other)
	v := e.eval(t)
	t.Unpin(1)
	return v
}

// indexExpr is left[right].
type indexExpr struct{ operands }

func (e *indexExpr) eval(t *Thread) Value {
	object, key := e.values(t)
	return index(t, object, key, e.left)
}

func (e *indexExpr) assign(t *Thread, value expr, line int) {
	object := evalUnlessLocal(t, e.left)
	t.Pin(object)
	key := evalUnlessLocal(t, e.right)
	v := evalPinning(t, value, key)
	t.Unpin(1)
	t.line = line
	setIndex(t, evalIfLocal(t, e.left, object), evalIfLocal(t, e.right, key), v, e.left)
}

// evalUnlessLocal and evalIfLocal evaluate an operand of a store in two steps, before and after the
// stored value, for the reason given at operands.leftLast.
func evalUnlessLocal(t *Thread, e expr) Value {
	if isLocal(e) {
		return nil
	}
	return e.eval(t)
}

func evalIfLocal(t *Thread, e expr, earlier Value) Value {
	if local, ok := e.(*localExpr); ok {
		return local.eval(t)
	}
	return earlier
}

type arithmeticExpr struct {
	operands
	operator byte
}

func (e *arithmeticExpr) eval(t *Thread) Value {
	left, right := e.values(t)
	a, leftOK := left.(Number)
	b, rightOK := right.(Number)
	if leftOK && rightOK && e.operator != '^' {
		return t.calculate(e.operator, a, b)
	}
	return arithmetic(t, e, left, right)
}

type equalExpr struct {
	operands
	negated bool
}

func (e *equalExpr) eval(t *Thread) Value {
	left, right := e.values(t)
	return Bool(equal(t, left, right) != e.negated)
}

// orderExpr is one of <, <=, > and >=.
type orderExpr struct {
	operands
	swapped bool
	orEqual bool
}

func (e *orderExpr) eval(t *Thread) Value {
	left, right := e.values(t)
	if e.swapped {
		left, right = right, left
	}
	if e.orEqual {
		return Bool(lessOrEqual(t, left, right))
	}
	return Bool(Less(t, left, right))
}

// logicalExpr is "and" or "or".
type logicalExpr struct {
	left, right expr
	stopsAt     bool // the truth of left that makes it the result
}

func (e *logicalExpr) eval(t *Thread) Value {
	if v := e.left.eval(t); Truth(v) == e.stopsAt {
		return v
	}
	return e.right.eval(t)
}

type notExpr struct{ operand expr }

func (e *notExpr) eval(t *Thread) Value { return Bool(!Truth(e.operand.eval(t))) }

type negateExpr struct {
	operand expr
	line    int
}

func (e *negateExpr) eval(t *Thread) Value {
	v := e.operand.eval(t)
	if n, ok := t.ToNumeric(v); ok {
		return t.Negate(n)
	}
	t.line = e.line
	handler := t.Metafield(v, "__unm")
	if handler == nil {
		failOperand(t, "perform arithmetic on", v, e.operand)
	}
	return t.Apply(handler, v, v)
}

type lengthExpr struct {
	operand expr
	line    int
}

func (e *lengthExpr) eval(t *Thread) Value {
	v := e.operand.eval(t)
	switch v := v.(type) {
	case String:
		return Number(len(v))
	case Numeral:
		return Number(len(v))
	case *Table:
		return Number(v.Len()) // Lua 5.1 ignores __len on tables.
	}
	t.line = e.line
	failOperand(t, "get length of", v, e.operand)
	return nil
}

// concatExpr is a chain of "..".
type concatExpr struct {
	operands []expr
	line     int
}

func (e *concatExpr) eval(t *Thread) Value {
	first := t.top
	for _, operand := range e.operands {
		t.Push(operand.eval(t))
	}
	t.line = e.line
	return concatenate(t, first, e.operands)
}

type varargsExpr struct{}

func (varargsExpr) eval(t *Thread) Value {
	if t.varargs == 0 {
		return nil
	}
	return t.stack[t.base-t.varargs]
}

func (varargsExpr) pushAll(t *Thread) { t.pushValues(t.stack[t.base-t.varargs : t.base]) }

// methodExpr is object:name as the callee of a call.
type methodExpr struct{ *indexExpr }

type callExpr struct {
	callee expr
	args   exprList
	line   int
}

// pushOperands pushes the function and its arguments, and returns the position of the function.
func (e *callExpr) pushOperands(t *Thread) int {
	at := t.top
	if method, ok := e.callee.(*methodExpr); ok {
		object, name := method.values(t)
		t.Pin(object)
		t.Push(index(t, object, name, method.left))
		t.Unpin(1)
		t.Push(object)
	} else {
		t.Push(e.callee.eval(t))
	}
	e.args.pushAll(t)
	t.line = e.line
	return at
}

func (e *callExpr) pushAll(t *Thread) { t.invoke(e.pushOperands(t), e.callee) }

func (e *callExpr) eval(t *Thread) Value {
	at := e.pushOperands(t)
	t.invoke(at, e.callee)
	return t.takeFirst(at)
}

type functionExpr struct{ proto *Proto }

func (e *functionExpr) eval(t *Thread) Value {
	captures := e.proto.captures
	t.Charge(FunctionBytes + upvalueBytes*len(captures))
	f := &Function{proto: e.proto, upvalues: make([]*cell, len(captures)), attachment: t.function.attachment}
	for i, from := range captures {
		if !from.fromLocal {
			f.upvalues[i] = t.function.upvalues[from.index]
			continue
		}
		slot := &t.stack[t.base+from.index]
		c, ok := (*slot).(*cell)
		if !ok {
			c = &cell{*slot}
			*slot = c
		}
		f.upvalues[i] = c
	}
	return f
}

// tableExpr is a table constructor.
type tableExpr struct {
	fields []tableField
	keyed  int       // number of fields with a key
	last   multiExpr // a final positional field; may be nil
}

type tableField struct {
	key   expr // nil for a positional value
	value expr
	line  int
}

// positionalBatch is the number of positional values that Redis evaluates before it stores them.
// It decides which value wins in {"a", [1] = "b"}.
const positionalBatch = 50

func (e *tableExpr) eval(t *Thread) Value {
	table := NewTable(t)
	t.Pin(table)
	table.resizeArray(t, constructorSize(len(e.fields)-e.keyed))
	if e.keyed > 0 {
		table.entries = make([]entry, 0, min(e.keyed, linearSearchMax))
		table.room = int32(ceilPowerOfTwo(e.keyed))
	}
	first, stored := t.top, 0
	for i := range e.fields {
		field := &e.fields[i]
		if field.key != nil {
			field.store(t, table)
			continue
		}
		t.Push(field.value.eval(t))
		if t.top-first == positionalBatch {
			stored = storePositional(t, table, stored, first)
		}
	}
	if e.last != nil {
		e.last.pushAll(t)
	}
	storePositional(t, table, stored, first)
	t.Unpin(1)
	return table
}

func (f *tableField) store(t *Thread, table *Table) {
	key := evalUnlessLocal(t, f.key)
	value := evalPinning(t, f.value, key)
	t.line = f.line
	table.Set(t, evalIfLocal(t, f.key, key), value)
}

// storePositional pops the values from the stack position first into table, after the index stored.
// It returns the last index.
func storePositional(t *Thread, table *Table, stored, first int) int {
	last := stored + t.top - first
	if last == stored {
		return last
	}
	if last > len(table.array) {
		table.resizeArray(t, last)
	}
	copy(table.array[stored:], t.stack[first:t.top])
	t.top = first
	return last
}

// constructorSize returns the size of the array for n positional values. Redis rounds it up to four
// significant bits, which shows in the length of a table with holes.
func constructorSize(n int) int {
	unit := 1 << max(bits.Len(uint(n))-4, 0)
	return (n + unit - 1) / unit * unit
}
