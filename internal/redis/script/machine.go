package script

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script/lua"
)

// machine is an interpreter with the sandbox installed. It serves one run at a time. It can be
// reused, because everything that a script can reach is either gone after the run or read-only.
type machine struct {
	budget
	host     Host
	reply    resp.Writer // the reply of the current redis.call
	proto    int         // protocol version selected by redis.setresp
	random   rand48
	json     jsonSettings // of the global cjson
	patterns patternCache
}

func newMachine(e *Engine) *machine {
	m := &machine{patterns: patternCache{}}
	m.engine, m.state = e, lua.NewState()
	if err := m.state.Run(unmetered{}, m.openLibraries); err != nil {
		panic("script: cannot build the sandbox: " + err.Error())
	}
	return m
}

// openLibraries installs the globals and libraries of the sandbox.
func (m *machine) openLibraries(th *lua.Thread) {
	type constants = map[string]lua.Value
	library := func(functions map[string]lua.Native, others constants) *lua.Table {
		t := lua.NewTable(th)
		fill(th, t, functions, others)
		t.ReadOnly = true
		return t
	}
	globals, stringTable := m.state.Globals, library(stringFunctions(m.patterns), nil)
	fill(th, globals, m.baseFunctions(), constants{
		"_G":        globals,
		"_VERSION":  lua.String("Lua 5.1"),
		"string":    stringTable,
		"table":     library(tableFunctions, nil),
		"math":      library(mathFunctions(&m.random), constants{"pi": lua.Number(math.Pi), "huge": lua.Number(math.Inf(1))}),
		"coroutine": library(coroutineFunctions, nil),
		"bit":       library(bitFunctions, nil),
		"struct":    library(structFunctions, nil),
		"cjson":     library(m.json.functions(), jsonConstants),
		"cmsgpack":  library(msgpackFunctions, nil),
		"redis":     library(redisLib{m}.functions(), redisLib{m}.constants()),
	})
	globals.Metatable = library(map[string]lua.Native{"__index": missingGlobal}, nil)
	m.state.StringMetatable = library(nil, constants{"__index": stringTable})
}

// fill adds functions and other values to t, sorted by name so that every node has the same order.
func fill(th *lua.Thread, t *lua.Table, functions map[string]lua.Native, others map[string]lua.Value) {
	for _, name := range slices.Sorted(maps.Keys(functions)) {
		th.Charge(lua.FunctionBytes)
		t.Set(th, lua.String(name), lua.NewFunction(functions[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(others)) {
		t.Set(th, lua.String(name), others[name])
	}
}

func missingGlobal(th *lua.Thread) int {
	name, _ := th.ToString(th.Arg(2))
	th.Errorf("Script attempted to access nonexistent global variable '%s'", name)
	return 0
}

func (m *machine) begin(ctx context.Context, host Host) {
	e := m.engine
	m.start(ctx, e, m.state)
	m.host = host
	m.proto, m.random, m.json = resp.RESP2, rand48(e.rand()), defaultJSONSettings
}

func (m *machine) end() {
	m.release()
	m.ctx, m.host = nil, nil
	if m.reply.Cap() > 64<<10 {
		m.reply.Release()
	}
}

// run runs the script and appends its reply.
func (m *machine) run(s *Script, exact bool, keys, args [][]byte, w *resp.Writer) error {
	defer m.turn.Leave()
	var result lua.Value
	err := m.state.Run(&m.budget, func(th *lua.Thread) {
		if exact {
			th.StartExact()
		}
		globals := m.state.Globals
		globals.ReadOnly = false
		globals.Set(th, lua.String("KEYS"), stringSequence(th, keys))
		globals.Set(th, lua.String("ARGV"), stringSequence(th, args))
		globals.ReadOnly = true
		result = th.Apply(lua.Load(s.proto, 0))
		if m.bytes > routineBytes { // Only the result is still in use, and the reply needs room.
			th.Pin(result)
			m.measure(0)
		}
	})
	switch err := err.(type) {
	case nil:
		return (&converter{m: m, w: w, start: w.Len()}).write(result)
	case *lua.Error:
		m.writeFailure(w, err, s.SHA)
		return nil
	}
	return err
}

// roundingError returns the client's error for an integer that a binary format would have to round.
func roundingError(b lua.Big, format string) error {
	return limitError("%s cannot hold the integer %.64s; convert it with tostring", format, b.Trunc().String())
}

func stringSequence(th *lua.Thread, all [][]byte) *lua.Table {
	t := lua.NewSequence(th, len(all))
	th.Pin(t)
	defer th.Unpin(1)
	for i, b := range all {
		th.Charge(len(b) + lua.StringBytes)
		t.SetAt(th, i+1, lua.String(b))
	}
	return t
}

// writeFailure writes a script's error and its position, as Redis does.
func (m *machine) writeFailure(w *resp.Writer, e *lua.Error, sha string) {
	message := lua.CString(m.failureText(e.Value))
	if e.Line > 0 {
		message += fmt.Sprintf(" script: %s, on @%s:%d.", sha, chunkName, e.Line)
	}
	w.Error(message)
}

// failureText returns the reply for an error value: the err field of a table, or else the value
// after ERR.
func (m *machine) failureText(v lua.Value) string {
	t, ok := v.(*lua.Table)
	if !ok {
		return "ERR " + display(m.state, v)
	}
	if s, ok := m.state.ToString(t.Field("err")); ok {
		return s
	}
	return "ERR unknown error"
}
