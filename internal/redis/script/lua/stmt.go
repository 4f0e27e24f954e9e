package lua

import "slices"

// flow says how execution continues after a statement.
type flow uint8

const (
	flowNext     flow = iota
	flowBreak         // Leave the innermost loop.
	flowGoto          // Continue at the label that Thread.label names.
	flowReturn        // The results are on the stack, above the local variables.
	flowTailCall      // A Lua function and its arguments are on the stack, above the local variables.
)

// afterLoop returns the flow after a loop whose body ended with f.
func (f flow) afterLoop() flow {
	if f == flowBreak {
		return flowNext
	}
	return f
}

type stmt interface {
	run(t *Thread) flow
}

type meteredStmt struct {
	stmt
	steps int
	// The variables in the slots from endedFrom up to endedTo go out of scope with the statement.
	// Their values must not count as memory in use.
	endedFrom, endedTo uint8
}

type block []meteredStmt

func (b block) run(t *Thread) flow {
	for _, s := range b {
		t.Step(s.steps)
		if f := s.run(t); f != flowNext {
			return f
		}
		for slot := s.endedFrom; slot < s.endedTo; slot++ {
			t.stack[t.base+int(slot)] = nil
		}
	}
	return flowNext
}

// localStmt declares variables in consecutive slots.
type localStmt struct {
	slot      int
	variables int
	values    exprList
}

func (s *localStmt) run(t *Thread) flow {
	for i := range s.variables {
		t.stack[t.base+s.slot+i] = nil // The value from the previous iteration is garbage.
	}
	first := t.top
	s.values.pushExactly(t, s.variables)
	t.popInto(t.base+s.slot, first)
	return flowNext
}

// localFunctionStmt declares a variable that is in scope in its own value.
type localFunctionStmt struct {
	slot     int
	function *functionExpr
}

func (s *localFunctionStmt) run(t *Thread) flow {
	variable := &cell{}
	t.stack[t.base+s.slot] = variable
	variable.value = s.function.eval(t)
	return flowNext
}

// assignStmt has one target and one value.
type assignStmt struct {
	target assignable
	value  expr
	line   int
}

func (s *assignStmt) run(t *Thread) flow {
	s.target.assign(t, s.value, s.line)
	return flowNext
}

// multiAssignStmt evaluates the tables and keys on the left, then all values, and then assigns from
// right to left.
type multiAssignStmt struct {
	targets []assignTarget
	values  exprList
	line    int
}

type assignTarget struct {
	assignable
	// operands holds the table and the key if the target is an index.
	operands []targetOperand
}

type targetOperand struct {
	expr
	// late is set for a local variable that is read at the store (see operands.leftLast). That
	// excludes a variable that the statement has assigned by then.
	late bool
}

func newMultiAssign(targets []assignable, values exprList, line int) *multiAssignStmt {
	s := &multiAssignStmt{values: values, line: line}
	for i, target := range targets {
		var operands []targetOperand
		if e, ok := target.(*indexExpr); ok {
			for _, operand := range []expr{e.left, e.right} {
				local, ok := operand.(*localExpr)
				operands = append(operands, targetOperand{operand, ok && !assigns(targets[i+1:], local)})
			}
		}
		s.targets = append(s.targets, assignTarget{target, operands})
	}
	return s
}

func assigns(targets []assignable, variable *localExpr) bool {
	return slices.ContainsFunc(targets, func(target assignable) bool {
		local, ok := target.(*localExpr)
		return ok && local.slot == variable.slot
	})
}

func (s *multiAssignStmt) run(t *Thread) flow {
	first := t.top
	for _, target := range s.targets {
		for _, operand := range target.operands {
			t.Push(operand.eval(t))
		}
	}
	operandsEnd := t.top
	s.values.pushExactly(t, len(s.targets))
	for _, target := range slices.Backward(s.targets) {
		if target.operands == nil {
			target.assign(t, popExpr{}, s.line)
			continue
		}
		operandsEnd -= 2
		object, key := target.operands[0], target.operands[1]
		t.line = s.line
		setIndex(t, object.value(t, operandsEnd), key.value(t, operandsEnd+1), t.Pop(), object.expr)
	}
	t.top = first
	return flowNext
}

// value returns the operand, which was first evaluated into the stack position at.
func (o targetOperand) value(t *Thread, at int) Value {
	if o.late {
		return o.eval(t)
	}
	return t.stack[at]
}

// popExpr takes its value from the top of the stack.
type popExpr struct{}

func (popExpr) eval(t *Thread) Value { return t.Pop() }

type callStmt struct{ call *callExpr }

func (s *callStmt) run(t *Thread) flow {
	at := s.call.pushOperands(t)
	t.discarding = true
	t.invoke(at, s.call.callee)
	t.discarding, t.top = false, at
	return flowNext
}

type returnStmt struct{ values exprList }

func (s *returnStmt) run(t *Thread) flow {
	s.values.pushAll(t)
	return flowReturn
}

// tailCallStmt is "return f(x)". The call of a Lua function replaces the running one.
type tailCallStmt struct{ call *callExpr }

func (s *tailCallStmt) run(t *Thread) flow {
	at := s.call.pushOperands(t)
	if !t.callable(at, s.call.callee).IsNative() {
		return flowTailCall
	}
	t.invoke(at, s.call.callee)
	return flowReturn
}

type breakStmt struct{}

func (breakStmt) run(*Thread) flow { return flowBreak }

type ifStmt struct {
	branches  []branch
	otherwise block
}

type branch struct {
	condition expr
	body      block
}

func (s *ifStmt) run(t *Thread) flow {
	for i := range s.branches {
		if Truth(s.branches[i].condition.eval(t)) {
			return s.branches[i].body.run(t)
		}
	}
	return s.otherwise.run(t)
}

type whileStmt struct {
	condition expr
	body      block
	steps     int // cost of the condition
}

func (s *whileStmt) run(t *Thread) flow {
	for Truth(s.condition.eval(t)) {
		t.Step(s.steps)
		if f := s.body.run(t); f != flowNext {
			return f.afterLoop()
		}
	}
	return flowNext
}

type repeatStmt struct {
	body      block
	condition expr
	steps     int // cost of the condition
}

func (s *repeatStmt) run(t *Thread) flow {
	for {
		t.Step(s.steps)
		if f := s.body.run(t); f != flowNext {
			return f.afterLoop()
		}
		if Truth(s.condition.eval(t)) {
			return flowNext
		}
	}
}

type numericForStmt struct {
	slot               int
	start, limit, step expr
	body               block
	line               int
}

func (s *numericForStmt) run(t *Thread) flow {
	var bounds [3]Value
	for i, e := range [3]expr{s.start, s.limit, s.step} {
		bounds[i] = e.eval(t)
		t.Pin(bounds[i])
	}
	t.Unpin(len(bounds))
	t.line = s.line
	for i, what := range [3]string{"initial value", "limit", "step"} {
		n, ok := t.ToNumeric(bounds[i])
		if !ok {
			t.Fail("'for' %s must be a number", what)
		}
		bounds[i] = n
		t.Pin(n)
	}
	f := s.loop(t, bounds[0], bounds[1], bounds[2])
	t.Unpin(len(bounds))
	return f
}

func (s *numericForStmt) loop(t *Thread, start, limit, step Value) flow {
	// Redis subtracts the step and adds it again, which can round a fractional start.
	i := t.Calculate('+', t.Calculate('-', start, step), step)
	rising := Float(step) > 0
	for rising && lessOrEqual(t, i, limit) || !rising && lessOrEqual(t, limit, i) {
		t.Step(1)
		t.stack[t.base+s.slot] = i
		if f := s.body.run(t); f != flowNext {
			return f.afterLoop()
		}
		i = t.Calculate('+', i, step)
	}
	return flowNext
}

type genericForStmt struct {
	slot      int
	variables int
	values    exprList
	body      block
	line      int
}

// forGenerator names the iterator in the errors about its arguments.
var forGenerator = &localExpr{name: "(for generator)"}

func (s *genericForStmt) run(t *Thread) flow {
	s.values.pushExactly(t, 3)
	control, state, iterator := t.Pop(), t.Pop(), t.Pop()
	t.Pin(iterator)
	t.Pin(state)
	t.Pin(control)
	f := s.iterate(t, iterator, state, control)
	t.Unpin(3)
	return f
}

// iterate runs the loop. The last pinned value is the control variable.
func (s *genericForStmt) iterate(t *Thread, iterator, state, control Value) flow {
	at := t.top
	for {
		t.Step(1 + s.variables/tokensPerStep)
		t.Push(iterator)
		t.Push(state)
		t.Push(control)
		t.line = s.line
		t.callable(at, nil)
		t.invokeNested(at, forGenerator)
		t.setTop(at + s.variables)
		control = t.stack[at]
		t.pinned[len(t.pinned)-1] = control
		t.popInto(t.base+s.slot, at)
		if control == nil {
			return flowNext
		}
		if f := s.body.run(t); f != flowNext {
			return f.afterLoop()
		}
	}
}
