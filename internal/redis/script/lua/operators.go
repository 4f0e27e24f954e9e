package lua

import (
	"math"
	"strings"
)

// chainMax limits a chain of __index or __newindex tables.
const chainMax = 100

// powerSteps is the cost of the operator "^".
const powerSteps = 8

// describe returns how errors refer to the expression e, or empty strings if it has no name.
func describe(e expr) (kind, name string) {
	switch e := e.(type) {
	case *localExpr:
		return "local", e.name
	case *upvalueExpr:
		return "upvalue", e.name
	case *globalExpr:
		return "global", string(e.name.(String))
	case *methodExpr:
		_, name = describe(e.indexExpr)
		return "method", name
	case *indexExpr:
		if key, ok := e.right.(*constantExpr); ok {
			if s, ok := key.value.(String); ok {
				return "field", CString(string(s))
			}
		}
		return "field", "?"
	}
	return "", ""
}

// failOperand raises the error for an operation on a value of the wrong type. from is the
// expression that yielded v, or nil.
func failOperand(t *Thread, operation string, v Value, from expr) {
	if kind, name := describe(from); kind != "" {
		t.Fail("attempt to %s %s '%s' (a %s value)", operation, kind, name, TypeName(v))
	}
	t.Fail("attempt to %s a %s value", operation, TypeName(v))
}

// Index returns object[key].
func Index(t *Thread, object, key Value) Value { return index(t, object, key, nil) }

func index(t *Thread, object, key Value, from expr) Value {
	for range chainMax {
		table, isTable := object.(*Table)
		if isTable {
			t.StepString(key)
			if v := table.Get(key); v != nil || table.Metatable == nil {
				return v
			}
		}
		handler := t.Metafield(object, "__index")
		switch handler.(type) {
		case nil:
			if !isTable {
				failOperand(t, "index", object, from)
			}
			return nil
		case *Function:
			return t.Apply(handler, object, key)
		}
		t.Step(1)
		object, from = handler, nil
	}
	t.Fail("loop in gettable")
	return nil
}

func setIndex(t *Thread, object, key, value Value, from expr) {
	for range chainMax {
		table, ok := object.(*Table)
		if !ok {
			failOperand(t, "index", object, from)
		}
		var handler Value
		if table.Metatable != nil && !table.ReadOnly && table.Get(key) == nil {
			t.StepString(key)
			checkKey(t, key)
			handler = table.Metatable.Field("__newindex")
		}
		switch handler.(type) {
		case nil:
			table.Set(t, key, value)
			return
		case *Function:
			t.Apply(handler, object, key, value)
			return
		}
		t.Step(1)
		object, from = handler, nil
	}
	t.Fail("loop in settable")
}

// calculate applies an operator and checks whether it has rounded an integer.
func (t *Thread) calculate(operator byte, a, b Number) Number {
	result := calculate(operator, a, b)
	if mayBeRounded(a, result) {
		t.checkResult(operator, a, b, result)
	}
	return result
}

func calculate(operator byte, a, b Number) Number {
	switch operator {
	case '+':
		return a + b
	case '-':
		return a - b
	case '*':
		return a * b
	case '/':
		return a / b
	case '%':
		// The outer conversion prevents a fused multiply-subtract.
		return a - Number(math.Floor(float64(a/b))*float64(b))
	}
	return Number(Pow(float64(a), float64(b)))
}

var arithmeticEvents = map[byte]string{'+': "__add", '-': "__sub", '*': "__mul", '/': "__div", '%': "__mod", '^': "__pow"}

// arithmetic applies an operator to operands of any type.
func arithmetic(t *Thread, e *arithmeticExpr, left, right Value) Value {
	if e.operator == '^' {
		t.Step(powerSteps)
	}
	a, leftOK := t.ToNumber(left)
	b, rightOK := t.ToNumber(right)
	if leftOK && rightOK {
		return t.calculate(e.operator, Number(a), Number(b))
	}
	handler := eitherHandler(t, left, right, arithmeticEvents[e.operator])
	if handler == nil && leftOK {
		failOperand(t, "perform arithmetic on", right, e.right)
	}
	if handler == nil {
		failOperand(t, "perform arithmetic on", left, e.left)
	}
	return t.Apply(handler, left, right)
}

func eitherHandler(t *Thread, left, right Value, event string) Value {
	if handler := t.Metafield(left, event); handler != nil {
		return handler
	}
	return t.Metafield(right, event)
}

// sharedHandler returns the metamethod of a comparison, which both operands must have.
func sharedHandler(t *Thread, left, right Value, event string) Value {
	handler := t.Metafield(left, event)
	if handler == nil || TypeName(left) != TypeName(right) || handler != t.Metafield(right, event) {
		return nil
	}
	return handler
}

func equal(t *Thread, left, right Value) bool {
	t.StepString(left)
	if left == right {
		return true
	}
	if table, ok := left.(*Table); !ok || table.Metatable == nil {
		return false
	}
	handler := sharedHandler(t, left, right, "__eq")
	return handler != nil && Truth(t.Apply(handler, left, right))
}

// Less returns left < right.
func Less(t *Thread, left, right Value) bool {
	switch a := left.(type) {
	case Number:
		if b, ok := right.(Number); ok {
			return a < b
		}
	case String:
		if b, ok := right.(String); ok {
			t.StepString(left)
			return a < b
		}
	}
	handler := sharedHandler(t, left, right, "__lt")
	if handler == nil {
		failComparison(t, left, right)
	}
	return Truth(t.Apply(handler, left, right))
}

func lessOrEqual(t *Thread, left, right Value) bool {
	switch a := left.(type) {
	case Number:
		if b, ok := right.(Number); ok {
			return a <= b
		}
	case String:
		if b, ok := right.(String); ok {
			t.StepString(left)
			return a <= b
		}
	}
	if handler := sharedHandler(t, left, right, "__le"); handler != nil {
		return Truth(t.Apply(handler, left, right))
	}
	handler := sharedHandler(t, left, right, "__lt")
	if handler == nil {
		failComparison(t, left, right)
	}
	return !Truth(t.Apply(handler, right, left))
}

func failComparison(t *Thread, left, right Value) {
	if TypeName(left) == TypeName(right) {
		t.Fail("attempt to compare two %s values", TypeName(left))
	}
	t.Fail("attempt to compare %s with %s", TypeName(left), TypeName(right))
}

func isText(v Value) bool {
	switch v.(type) {
	case String, Number:
		return true
	}
	return false
}

// concatenate pops the values of operands, from the stack position first, and joins them from the
// right.
func concatenate(t *Thread, first int, operands []expr) Value {
	for t.top-first > 1 {
		from := t.top
		for from > first && isText(t.stack[from-1]) {
			from--
		}
		if t.top-from > 1 {
			t.stack[from] = join(t, t.stack[from:t.top])
			t.top = from + 1
			continue
		}
		right, left := t.Pop(), t.Pop()
		handler := eitherHandler(t, left, right, "__concat")
		if handler == nil && isText(left) {
			failOperand(t, "concatenate", right, operands[t.top-first+1])
		}
		if handler == nil {
			failOperand(t, "concatenate", left, operands[t.top-first])
		}
		t.Push(t.Apply(handler, left, right))
	}
	return t.Pop()
}

// join concatenates strings and numbers.
func join(t *Thread, values []Value) Value {
	const numberBytes = 24
	size := 0
	for _, v := range values {
		if s, ok := v.(String); ok {
			size += len(s)
		} else {
			size += numberBytes
		}
	}
	t.Charge(size + StringBytes)
	t.Step(size / 64)
	var b strings.Builder
	b.Grow(size)
	for _, v := range values {
		switch v := v.(type) {
		case String:
			b.WriteString(string(v))
		case Number:
			var buf [numberBytes]byte
			b.Write(t.state.AppendNumber(buf[:0], float64(v), Digits))
		}
	}
	return String(b.String())
}
