package script

import (
	"strings"

	"kahuna/internal/redis/script/lua"
)

func (m *machine) baseLoadString(th *lua.Thread) int {
	source := checkString(th, 1)
	return m.load(th, source, optString(th, 2, source))
}

// baseLoad implements load, which reads the source in pieces from a function.
func (m *machine) baseLoad(th *lua.Thread) int {
	name := optString(th, 2, "=(load)")
	read := checkFunction(th, 1)
	th.Pin(read)
	th.Pin(lua.String(name))
	source := buffer{th: th}
	for {
		th.SetTop(0)
		th.Push(read)
		if failure := th.ProtectedCall(0); failure != nil {
			return push(th, nil, failure.Value)
		}
		piece, ok := th.ToString(th.Arg(1))
		if !ok && th.Arg(1) != nil {
			return push(th, nil, lua.String("reader function must return a string"))
		}
		if piece == "" {
			return m.load(th, string(source.value()), name)
		}
		source.add(piece)
	}
}

// compileBytes is the memory charged per byte of compiled source.
const compileBytes = 64

func (m *machine) load(th *lua.Thread, source, name string) int {
	if len(source) > m.engine.limits.ScriptBytes {
		th.Errorf("chunk too large (limit %d bytes)", m.engine.limits.ScriptBytes)
	}
	bytes := compileBytes * (len(source) + 4)
	th.Charge(bytes)
	th.Step(4 * len(source))
	proto, err := lua.Compile(source, strings.Clone(loadedName(name)))
	if err != nil {
		return push(th, nil, lua.String(err.Error()))
	}
	return push(th, lua.Load(proto, bytes))
}

// loadedName returns the name of a chunk in errors, as Lua formats it.
func loadedName(name string) string {
	const nameMax, sourceMax = 59, 43
	name = lua.CString(name[:min(len(name), nameMax+1)])
	if strings.HasPrefix(name, "=") || strings.HasPrefix(name, "@") {
		return name[1:]
	}
	shown := min(len(name), sourceMax)
	if end := strings.IndexAny(name[:shown], "\r\n"); end >= 0 {
		shown = end
	}
	if shown < len(name) {
		name = name[:shown] + "..."
	}
	return `[string "` + name + `"]`
}
