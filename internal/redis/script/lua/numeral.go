package lua

import (
	"math"
	"strconv"
)

// Numeral is an integer beyond 2^53 that a run has received after RequireExact. It is a string of digits
// that also compares as a number:
//
//   - With a String, it compares as a string.
//   - With a number or another Numeral, it compares as a number.
//   - As the key of a table, it stands for both the string and the number.
//
// Everywhere else it is a String, which arithmetic converts as usual.
type Numeral string

func (Numeral) typeName() string { return "string" }

// Number returns n as a Number or a Big.
func (n Numeral) Number() Value {
	nearest, _ := parseNumber(string(n))
	return exactInteger(string(n), nearest)
}

// Plain returns a Numeral as a String, and any other value as it is.
func Plain(v Value) Value {
	if n, ok := v.(Numeral); ok {
		return String(n)
	}
	return v
}

// AsString returns v if its type is string.
func AsString(v Value) (String, bool) {
	s, ok := Plain(v).(String)
	return s, ok
}

// isLarge reports whether v is a Big or a Numeral.
func isLarge(v Value) bool {
	switch v.(type) {
	case Big, Numeral:
		return true
	}
	return false
}

// compareLarge compares two values of which at least one is a Big or a Numeral. ok is false if neither is,
// or if they have no order.
func compareLarge(t *Thread, left, right Value) (less, equal, ok bool) {
	if !isLarge(left) && !isLarge(right) {
		return false, false, false
	}
	_, leftIsString := left.(String)
	_, rightIsString := right.(String)
	if leftIsString || rightIsString {
		a, leftOK := AsString(left)
		b, rightOK := AsString(right)
		t.StepString(left)
		return a < b, a == b && leftOK && rightOK, leftOK && rightOK
	}
	a, leftOK := t.ToNumeric(left)
	b, rightOK := t.ToNumeric(right)
	if !leftOK || !rightOK {
		return false, false, false
	}
	less, equal = compareNumbers(t, a, b)
	return less, equal, true
}

// aliasesOf returns the other keys that stand for the same integer as key. Unused elements are nil.
func aliasesOf(key Value) [2]Value {
	switch key := key.(type) {
	case Numeral:
		return [2]Value{String(key), key.Number()}
	case String:
		return [2]Value{Numeral(key)}
	case Big:
		return [2]Value{Numeral(key.append(nil, Digits))}
	case Number:
		if math.Abs(float64(key)) > integerMax {
			return [2]Value{Numeral(strconv.FormatFloat(float64(key), 'f', 0, 64))}
		}
	}
	return [2]Value{}
}

// findAlias is Table.find for the aliases of key. It prefers an entry that has a value.
func (t *Table) findAlias(key Value) int {
	found := -1
	for _, alias := range aliasesOf(key) {
		if i := t.position(alias); i >= 0 && (found < 0 || t.entries[found].value == nil) {
			found = i
		}
	}
	return found
}
