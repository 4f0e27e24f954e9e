package script

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"kahuna/internal/redis/resp"
)

// Limits of one VM. The value stack grows on demand.
const (
	callsMax   = 2048 // nested calls
	stackStart = 512  // values
	stackMax   = 1 << 16
	stackGrow  = 2048
	resultsMax = 8000 // values that a function can return
)

// machine is a VM with the sandbox installed. It serves one run at a time. After a successful run
// it can be reused, because everything the script could reach is either gone or read-only.
type machine struct {
	budget
	l     *lua.LState
	hook  *hook
	host  Host
	reply resp.Writer // the reply of the current redis.call
	proto int         // protocol version selected by redis.setresp
	seed  uint64      // state of math.random
	line  int         // line of the last uncaught error, or 0

	onError *lua.LFunction // stops gopher-lua from building a stack trace for each error
	onFail  *lua.LFunction // records the line
}

func newMachine(e *Engine) *machine {
	m := &machine{l: lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: callsMax, MinimizeStackMemory: true,
		RegistrySize: stackStart, RegistryMaxSize: stackMax, RegistryGrowStep: stackGrow,
	})}
	m.engine = e
	m.shared = map[*lua.LTable]bool{}
	m.hook = &hook{&m.budget, m.l}
	m.onError = m.l.NewFunction(func(*lua.LState) int { return 1 })
	m.onFail = m.l.NewFunction(func(l *lua.LState) int {
		m.line = innermostLine(l)
		return 1
	})
	m.openLibraries()
	m.l.SetContext(m.hook)
	return m
}

func (m *machine) begin(ctx context.Context, host Host) {
	e := m.engine
	m.ctx, m.host = ctx, host
	m.granter, _ = host.(TimeGranter)
	m.steps, m.left, m.bytes, m.fatal = 0, checkSteps, 0, nil
	m.deadline, m.kills = e.now().Add(e.limits.Time), e.kills.Load()
	m.proto, m.seed, m.line = resp.RESP2, e.rand(), 0
}

func (m *machine) end() {
	m.release()
	m.ctx, m.host, m.granter = nil, nil, nil
	if m.reply.Cap() > 64<<10 {
		m.reply.Release()
	}
}

// run runs the script and appends its reply.
func (m *machine) run(s *Script, keys, args [][]byte, w *resp.Writer) (reusable bool, err error) {
	l := m.l
	globals := l.G.Global
	globals.RawSetString("KEYS", m.stringTable(keys))
	globals.RawSetString("ARGV", m.stringTable(args))
	l.Push(l.NewFunctionFromProto(s.proto))
	failed := m.protect(func() error { return l.PCall(0, 1, m.onFail) })
	switch {
	case m.fatal != nil:
		return false, m.fatal
	case failed != nil:
		m.writeFailure(w, failed, s.SHA)
		return false, nil
	}
	m.reply.Reset()
	if err := (&converter{m: m, w: w, start: w.Len()}).write(l.Get(-1)); err != nil {
		return false, err
	}
	l.SetTop(0)
	return true, nil
}

// protect converts the panics that gopher-lua does not recover, such as a failing error handler, to
// errors.
func (m *machine) protect(f func() error) (err error) {
	defer func() {
		if caught := recover(); caught != nil {
			if e, ok := caught.(*lua.ApiError); ok {
				err = e
				return
			}
			err = fmt.Errorf("%v", caught)
		}
	}()
	return f()
}

// writeFailure writes a script's error and its position, as Redis does.
func (m *machine) writeFailure(w *resp.Writer, err error, sha string) {
	message := "ERR " + err.Error()
	if e, ok := err.(*lua.ApiError); ok {
		message = failureText(e.Object)
	}
	if m.line > 0 {
		message += fmt.Sprintf(" script: %s, on @%s:%d.", sha, chunkName, m.line)
	}
	w.Error(message)
}

// failureText returns the reply for an error value: the err field of a table, or else the value
// after ERR.
func failureText(v lua.LValue) string {
	if t, ok := v.(*lua.LTable); ok {
		if s, ok := text(t.RawGetString("err")); ok {
			return s
		}
		return "ERR unknown error"
	}
	if s, ok := text(v); ok {
		return "ERR " + luaText(s)
	}
	return "ERR " + v.String()
}

// innermostLine returns the current line of the innermost Lua function.
func innermostLine(l *lua.LState) int {
	for level := range callsMax {
		frame, ok := l.GetStack(level)
		if !ok {
			break
		}
		if _, err := l.GetInfo("Sl", frame, lua.LNil); err == nil && frame.CurrentLine > 0 {
			return frame.CurrentLine
		}
	}
	return 0
}

var (
	badArgument = regexp.MustCompile(`bad argument #(\d+) to ([\w.]+) \(`)
	compared    = regexp.MustCompile(`attempt to compare (\w+) with (\w+)`)
)

// luaTexts maps errors of gopher-lua to the wording of Lua.
var luaTexts = []struct{ from, to string }{
	{"attempt to index a non-table object(", "attempt to index a "},
	{"attempt to call a non-function object", "attempt to call a non-function value"},
	{"lua callstack overflow", chunkName + ":1: stack overflow"},
	{"registry overflow", "stack overflow"},
}

func luaText(s string) string {
	s = badArgument.ReplaceAllString(s, "bad argument #$1 to '$2' (")
	if kinds := compared.FindStringSubmatch(s); kinds != nil && kinds[1] == kinds[2] {
		return strings.Replace(s, kinds[0], "attempt to compare two "+kinds[1]+" values", 1)
	}
	for _, t := range luaTexts {
		before, after, found := strings.Cut(s, t.from)
		if !found {
			continue
		}
		if kind, _, ok := strings.Cut(after, ")"); ok && strings.HasSuffix(t.to, "index a ") {
			return before + t.to + kind + " value"
		}
		return before + t.to + after
	}
	return s
}

func (m *machine) stringTable(all [][]byte) *lua.LTable {
	t := m.l.CreateTable(len(all), 0)
	for _, b := range all {
		m.bytes += int64(len(b) + stringBytes + valueBytes)
		t.Append(lua.LString(b))
	}
	return t
}
