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

// Calculate applies an arithmetic operator to Numbers or Bigs.
func (t *Thread) Calculate(operator byte, left, right Value) Value {
	a, leftOK := left.(Number)
	b, rightOK := right.(Number)
	if leftOK && rightOK {
		return t.calculate(operator, a, b)
	}
	return t.calculateExactly(operator, left, right)
}

// Negate returns -v for a Number or a Big.
func (t *Thread) Negate(v Value) Value {
	b, ok := v.(Big)
	if !ok {
		return -v.(Number)
	}
	b.nearest = -b.nearest
	return t.charged(b)
}

// calculate applies an operator to Numbers. In an exact run, it does not round an integer.
func (t *Thread) calculate(operator byte, a, b Number) Value {
	result := calculate(operator, a, b)
	if mayBeRounded(a, result) && !t.state.rounded && isRoundedResult(operator, a, b, result) && t.state.KeepsExact() {
		return t.calculateExactly(operator, a, b)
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
	a, leftOK := t.ToNumeric(left)
	b, rightOK := t.ToNumeric(right)
	if leftOK && rightOK {
		return t.Calculate(e.operator, a, b)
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

// RawEqual returns left == right, without metamethods.
func RawEqual(t *Thread, left, right Value) bool {
	t.StepString(left)
	if left == right {
		return true
	}
	_, equal, _ := compareLarge(t, left, right)
	return equal
}

func equal(t *Thread, left, right Value) bool {
	if RawEqual(t, left, right) {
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
	if less, _, ok := compareLarge(t, left, right); ok {
		return less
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
	if less, equal, ok := compareLarge(t, left, right); ok {
		return less || equal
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

// IsText reports whether v is a string or a number.
func IsText(v Value) bool {
	switch v.(type) {
	case String, Number, Numeral, Big:
		return true
	}
	return false
}

// concatenate pops the values of operands, from the stack position first, and joins them from the
// right.
func concatenate(t *Thread, first int, operands []expr) Value {
	for t.top-first > 1 {
		from := t.top
		for from > first && IsText(t.stack[from-1]) {
			from--
		}
		if t.top-from > 1 {
			t.stack[from] = join(t, t.stack[from:t.top])
			t.top = from + 1
			continue
		}
		right, left := t.Pop(), t.Pop()
		handler := eitherHandler(t, left, right, "__concat")
		if handler == nil && IsText(left) {
			failOperand(t, "concatenate", right, operands[t.top-first+1])
		}
		if handler == nil {
			failOperand(t, "concatenate", left, operands[t.top-first])
		}
		t.Push(t.Apply(handler, left, right))
	}
	return t.Pop()
}

// join concatenates strings and numbers. It may overwrite values.
func join(t *Thread, values []Value) Value {
	const numberBytes = 24
	size := 0
	for i, v := range values {
		if isLarge(v) {
			text, _ := t.ToString(v)
			values[i] = String(text)
		}
		if s, ok := values[i].(String); ok {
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
		if s, ok := v.(String); ok {
			b.WriteString(string(s))
			continue
		}
		var buf [numberBytes]byte
		b.Write(t.state.AppendNumber(buf[:0], v, Digits))
	}
	return String(b.String())
}
