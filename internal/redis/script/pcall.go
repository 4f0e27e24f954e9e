package script

import "kahuna/internal/redis/script/lua"

func baseAssert(th *lua.Thread) int {
	if !lua.Truth(checkAny(th, 1)) {
		th.RaiseAt(1, lua.CString(optString(th, 2, "assertion failed!")))
	}
	return th.Top()
}

func baseError(th *lua.Thread) int {
	raise(th, th.Arg(1), optInt(th, 2, 1))
	return 0
}

// raise raises v. If level is positive, a string or a number gets the position of that level.
func raise(th *lua.Thread, v lua.Value, level int) {
	if message, ok := th.ToString(v); ok && level > 0 {
		th.RaiseAt(level, message)
	}
	th.Raise(v)
}

// basePCall implements pcall. As in Redis, a table with an err field becomes its text, and any
// other table is followed by the value of that field.
func basePCall(th *lua.Thread) int {
	checkAny(th, 1)
	failure := th.ProtectedCall(th.Top() - 1)
	if failure == nil {
		th.Insert(1, lua.Bool(true))
		return th.Top()
	}
	if t, ok := failure.Value.(*lua.Table); ok {
		th.Pin(t)
		text := lua.Index(th, t, lua.String("err"))
		if lua.IsText(text) {
			return push(th, lua.Bool(false), text)
		}
		return push(th, lua.Bool(false), t, text)
	}
	return push(th, lua.Bool(false), failure.Value)
}

// handlerAttempts limits how often xpcall passes the handler its own error.
const handlerAttempts = 200

// baseXPCall implements xpcall. It calls the handler after the stack has been unwound.
func baseXPCall(th *lua.Thread) int {
	handler, isFunction := checkAny(th, 2).(*lua.Function)
	th.Pin(th.Arg(2))
	th.SetTop(1)
	failure := th.ProtectedCall(0)
	if failure == nil {
		th.Insert(1, lua.Bool(true))
		return th.Top()
	}
	for i := 0; isFunction && i < handlerAttempts; i++ {
		push(th, handler, failure.Value)
		failure = th.ProtectedCall(1)
		if failure == nil {
			return push(th, lua.Bool(false), th.Arg(1))
		}
	}
	return push(th, lua.Bool(false), lua.String("error in error handling"))
}
