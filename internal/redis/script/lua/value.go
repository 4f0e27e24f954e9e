package lua

// Value is a Lua value: nil, Bool, Number, String, *Table, *Function, *Thread or Null, and in an exact
// run also Big or Numeral. Except for those two, the Go operator == is Lua's raw equality.
type Value interface{ typeName() string }

// Bool is a Lua boolean.
type Bool bool

// Number is a Lua number.
type Number float64

// String is a Lua string.
type String string

// Null is the only value of the type userdata. It represents JSON's null.
type Null struct{}

// Native is a function written in Go. It reads its arguments with Thread.Arg, pushes its results,
// and returns their number.
type Native func(*Thread) int

// Function is a Lua closure or a Native.
type Function struct {
	native   Native
	proto    *Proto
	upvalues []*cell
	// attachment is further memory that the function keeps alive, or nil.
	attachment *attachment
	mark       uint32 // see measurement
}

// attachment is the state of a Native, or the code of a chunk that a script has compiled. All functions
// of a chunk share it.
type attachment struct {
	bytes int
	mark  uint32 // see measurement
}

// NewFunction returns f as a Lua value.
func NewFunction(f Native) *Function { return &Function{native: f} }

// NewClosure returns a Native that keeps a value and further bytes alive, and charges t for it.
func NewClosure(t *Thread, f Native, holds Value, bytes int) *Function {
	t.Charge(FunctionBytes + upvalueBytes + bytes)
	return &Function{native: f, upvalues: []*cell{{holds}}, attachment: &attachment{bytes: bytes}}
}

// IsNative reports whether f is written in Go.
func (f *Function) IsNative() bool { return f.native != nil }

// cell holds a local variable that a closure has captured. The first capture replaces the value in
// the variable's stack slot with a cell. A declaration overwrites the slot, so each iteration of a
// loop has its own variable. Lua code never sees a cell.
type cell struct{ value Value }

func (Bool) typeName() string      { return "boolean" }
func (Number) typeName() string    { return "number" }
func (String) typeName() string    { return "string" }
func (Null) typeName() string      { return "userdata" }
func (*Table) typeName() string    { return "table" }
func (*Function) typeName() string { return "function" }
func (*Thread) typeName() string   { return "thread" }
func (*cell) typeName() string     { return "cell" }

// TypeName returns the result of Lua's type function.
func TypeName(v Value) string {
	if v == nil {
		return "nil"
	}
	return v.typeName()
}

// Truth reports whether v is neither nil nor false.
func Truth(v Value) bool {
	if b, ok := v.(Bool); ok {
		return bool(b)
	}
	return v != nil
}
