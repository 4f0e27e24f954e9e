package script

import "kahuna/internal/redis/script/lua"

var coroutineFunctions = map[string]lua.Native{
	"create":  func(th *lua.Thread) int { return push(th, newCoroutine(th)) },
	"status":  func(th *lua.Thread) int { return pushString(th, string(checkCoroutine(th).Status())) },
	"resume":  coroutineResume,
	"running": coroutineRunning,
	"wrap":    coroutineWrap,
	"yield":   lua.Yield,
}

func newCoroutine(th *lua.Thread) *lua.Thread {
	f, ok := th.Arg(1).(*lua.Function)
	if !ok || f.IsNative() {
		th.ArgError(1, "Lua function expected")
	}
	return lua.NewCoroutine(th, f)
}

func checkCoroutine(th *lua.Thread) *lua.Thread {
	co, ok := th.Arg(1).(*lua.Thread)
	if !ok {
		th.ArgError(1, "coroutine expected")
	}
	return co
}

func coroutineResume(th *lua.Thread) int {
	if failure := th.Resume(checkCoroutine(th), th.Top()-1); failure != nil {
		return push(th, lua.Bool(false), failure.Value)
	}
	th.Insert(2, lua.Bool(true))
	return th.Top() - 1
}

func coroutineRunning(th *lua.Thread) int {
	if th.IsMain() {
		return push(th, nil)
	}
	return push(th, th)
}

func coroutineWrap(th *lua.Thread) int {
	co := newCoroutine(th)
	return push(th, lua.NewClosure(th, func(th *lua.Thread) int {
		if failure := th.Resume(co, th.Top()); failure != nil {
			raise(th, failure.Value, 1)
		}
		return th.Top()
	}, co, 0))
}
