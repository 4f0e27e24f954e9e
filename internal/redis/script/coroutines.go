package script

import lua "github.com/yuin/gopher-lua"

// coroutineFunctions wraps gopher-lua's coroutine library so that every new thread is charged to
// the budget.
func (m *machine) coroutineFunctions() map[string]lua.LGFunction {
	lua.OpenCoroutine(m.l)
	m.l.SetTop(0)
	loaded := m.l.G.Global.RawGetString(lua.CoroutineLibName).(*lua.LTable)
	of := func(name string) lua.LGFunction { return loaded.RawGetString(name).(*lua.LFunction).GFunction }
	create, wrap, resume := of("create"), of("wrap"), of("resume")
	return map[string]lua.LGFunction{
		"create": func(l *lua.LState) int {
			m.charge(l, threadBytes)
			n := create(l)
			m.attachBudget(l.Get(-1))
			return n
		},
		"wrap": func(l *lua.LState) int {
			m.charge(l, threadBytes)
			n := wrap(l)
			m.attachBudget(l.Get(-1).(*lua.LFunction).Upvalues[0].Value())
			return n
		},
		"resume": func(l *lua.LState) int {
			n := resume(l)
			if n == 2 && l.Get(-2) == lua.LFalse {
				m.chargeError(l, l.Get(-1))
			}
			return n
		},
		"yield": of("yield"), "running": of("running"), "status": of("status"),
	}
}

func (m *machine) attachBudget(thread lua.LValue) {
	t := thread.(*lua.LState)
	t.SetContext(&hook{&m.budget, t})
}
